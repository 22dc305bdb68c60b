"""Servers, simulators and clients that the tests, the benchmarks and the fault campaigns share.

Read `processes.py` first. It starts real servers, and `reference_servers.py` downloads Redis and Valkey.
`pods` gives those servers the configuration and the memory limit of a Pod.
`simulator` runs the server's code on a simulated network, and `data_plane` is a model of the servers for
the operator. `clients.py` puts load on a cluster in Kubernetes.

This package may import the product and `devcluster`, but not the campaigns, the benchmarks or the tests.
"""
