"""The client side of the protocol: outgoing connections from Redoubt's tools to a server.

The server never imports this package, and mypyc does not compile it.

`redoubt-cli`, `redoubt-backup` and `redoubt-follow` share these modules. Start with `connection.py`.
`nodes.py` describes a cluster node, and `sync.py` receives a snapshot. `transfer/` has the parts that only
`redoubt-backup` and `redoubt-follow` need. The operator also uses `proxies.py`.
"""
