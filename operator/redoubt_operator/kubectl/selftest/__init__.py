"""`kubectl redoubt selftest`: take a temporary cluster through failures on the user's own platform.

Read `command.py` first, and then `steps.py`. `helm test` runs this package in the operator's image, so no
module here may import `rich` or run kubectl.
"""
