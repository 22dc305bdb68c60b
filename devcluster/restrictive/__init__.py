"""The restrictive mode: stand-ins for the policies of OpenShift, AKS and company clusters.

rules.py has the policies, and __main__.py enforces them. control_plane.py adds the API server's own plugins.
"""
