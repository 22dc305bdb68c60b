"""Set up TLS on a client socket.

As in redis-cli, the server's certificate is verified against the given CA or the system's CAs. The host name
is verified only with --sni. `connection.py` imports this module only for TLS connections.
"""

from __future__ import annotations

import socket
import ssl

from redoubt.toolkit.options import ConnectionOptions


def wrap_tls(sock: socket.socket, options: ConnectionOptions, host: str) -> ssl.SSLSocket:
    """Perform the TLS handshake on a connected socket. Raises OSError, which includes ssl.SSLError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = bool(options.tls_name) and not options.insecure
    context.verify_mode = ssl.CERT_NONE if options.insecure else ssl.CERT_REQUIRED
    if options.ca_file or options.ca_directory:
        context.load_verify_locations(options.ca_file or None, options.ca_directory or None)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # The CA may be an intermediate CA.
    else:
        context.load_default_certs()
    if options.certificate:
        context.load_cert_chain(options.certificate, options.private_key or None)
    return context.wrap_socket(sock, server_hostname=options.tls_name or host)
