"""Describe how to reach a server and how to authenticate.

`redoubt-cli` extends these options with its own. `redoubt-backup` and `redoubt-follow` build them in
`transfer/login_options.py`.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass(slots=True)
class ConnectionOptions:
    """The address, credentials and TLS settings of a connection."""

    host: str = "127.0.0.1"
    port: int = 6379
    socket_path: str = ""
    connect_timeout_s: float = 10.0
    transfer_connect_timeout_s: float = 60.0  # The transfer tools use this limit instead.
    password: str = ""
    password_file: str = ""  # The transfer tools read this file again for each connection.
    user: str = ""
    # If the user and the password are ambiguous, the pairs to try instead. The first pair that works removes
    # the others, also from the copies of these options, which share the list.
    logins: list[tuple[str, str]] = field(default_factory=list)
    database: int = 0
    protocol: int = 0  # 2 or 3 if the user chose a RESP version.
    cluster: bool = False  # Follow MOVED and ASK redirections.
    reserved: bool = False  # Ask for a reserved connection, which a server at maxclients still accepts.
    cluster_id: str = ""  # The transfer tools refuse a server that names another cluster.
    tls: bool = False
    tls_name: str = ""
    ca_file: str = ""
    ca_directory: str = ""
    insecure: bool = False
    certificate: str = ""
    private_key: str = ""

    def login(self) -> tuple[str, str]:
        """Return the user and the password to send."""
        return self.logins[0] if self.logins else (self.user, self.password)
