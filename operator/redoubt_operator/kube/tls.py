"""A TLS context for the API server that reloads its certificate files for every connection.

Kubernetes replaces a service account's CA file when the cluster's CA rotates, and expects clients to
continue. Reloading trusts added CAs and stops trusting removed ones. Connections are long-lived, and a reload
costs less than a handshake. If a file cannot be read, the previous certificates stay in use.
"""

from __future__ import annotations

import logging
import ssl
from typing import Any

from kubernetes.aio.client import Configuration

log = logging.getLogger(__name__)


class ReloadingContext(ssl.SSLContext):
    """An SSL context that delegates each connection to a freshly loaded context."""

    _configuration: Configuration
    _latest: ssl.SSLContext | None

    def __new__(cls, configuration: Configuration) -> ReloadingContext:
        """Create a context for the certificate files of a client configuration."""
        made = super().__new__(cls, ssl.PROTOCOL_TLS_CLIENT)
        made._configuration, made._latest = configuration, None
        return made

    def wrap_bio(self, *arguments: Any, **named: Any) -> ssl.SSLObject:
        """Reload the files and wrap a connection. asyncio calls this method once per connection."""
        try:
            self._latest = _read(self._configuration)
        except OSError as error:  # Includes ssl.SSLError.
            if self._latest is None:
                raise
            log.warning(
                "Cannot reload the certificates for the Kubernetes API, so the previous ones stay in use",
                extra={"error": str(error)},
            )
        return self._latest.wrap_bio(*arguments, **named)


def _read(configuration: Configuration) -> ssl.SSLContext:
    """Load the files into a context."""
    inline = getattr(configuration, "ca_cert_data", None)  # Added in version 37 of the library.
    context = ssl.create_default_context(cafile=configuration.ssl_ca_cert, cadata=inline)
    if configuration.cert_file:
        context.load_cert_chain(configuration.cert_file, configuration.key_file)
    if not configuration.verify_ssl:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    # Since 3.13, Python rejects CAs that kubectl accepts, such as a CA without the keyUsage extension.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context
