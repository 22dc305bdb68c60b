"""Lets the servers of other sites pass the client port's certificate check.

Such a certificate only opens the connection. It names no ACL user, because another site's CA has no authority
over the users of this site. The cluster bus and the metrics port never trust these CAs.
"""

from __future__ import annotations

import ssl
from typing import Any, Final
from weakref import WeakKeyDictionary

from redoubt.runtime.tls import openssl
from redoubt.runtime.tls.context import TlsError

# For each context that trusts other sites: its own CAs, and those of the other sites.
_AUTHORITIES: Final[WeakKeyDictionary[ssl.SSLContext, tuple[set[bytes], set[bytes]]]] = WeakKeyDictionary()


def admit_sites(for_clients: ssl.SSLContext, for_sites: ssl.SSLContext) -> None:
    """Add the CAs of the other sites to the context of the client port."""
    own = set(for_clients.get_ca_certs(binary_form=True))
    foreign = set(for_sites.get_ca_certs(binary_form=True)) - own
    if foreign and for_clients.verify_mode != ssl.CERT_NONE:
        for_clients.load_verify_locations(cadata=b"".join(sorted(foreign)))
        try:
            openssl.forget_sessions(for_clients)  # A resumed session has no chain that shows its CA.
        except (AttributeError, OSError) as error:
            raise TlsError(
                "site-ca-cert-file with client certificates needs a Python that exposes its OpenSSL library, "
                f"such as a distribution's: {error}"
            ) from None
        _AUTHORITIES[for_clients] = (own, foreign)


def is_from_other_site(tls: Any) -> bool:
    """Return whether only another site's CA vouches for the peer of an `ssl.SSLObject`."""
    if tls.context not in _AUTHORITIES:
        return False
    own, foreign = _AUTHORITIES[tls.context]
    chain = set(tls.get_verified_chain())
    return not chain or (chain.isdisjoint(own) and not chain.isdisjoint(foreign))
