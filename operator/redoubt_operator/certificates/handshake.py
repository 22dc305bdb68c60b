"""Prove a certificate with the handshake that two members would make, in memory.

Only OpenSSL knows all of its rules, such as the key usages and the path length of each CA. A certificate that
it refuses would keep every restarted member from starting or from reaching its peers.
"""

import ssl
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Final

from redoubt_operator.servers.tls import client_context, member_context

# X509_V_FLAG_NO_CHECK_TIME. The result is cached, so `Certificate.fault` checks the dates.
IGNORE_DATES: Final = 0x200000
ROUND_TRIPS_MAX: Final = 4  # A handshake takes two, or three after a HelloRetryRequest.


def handshake_error(secret: Mapping[str, Any]) -> str:
    """Return why OpenSSL refuses a Secret's files for a server or for a client, or ""."""
    try:
        client, server = client_context(secret), member_context(secret, ssl.Purpose.CLIENT_AUTH)
        client.check_hostname = False
        for context in (client, server):
            context.verify_flags |= IGNORE_DATES
        up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
        ends = client.wrap_bio(down, up), server.wrap_bio(up, down, server_side=True)
        for end in ends * ROUND_TRIPS_MAX:
            with suppress(ssl.SSLWantReadError):
                end.do_handshake()
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    except (ssl.SSLError, ValueError) as error:
        return str(error).partition(" (_ssl.c")[0]
    return ""
