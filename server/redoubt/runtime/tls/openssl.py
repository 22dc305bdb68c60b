"""OpenSSL context settings that Python's `ssl` module does not expose.

The directives for TLS 1.3 cipher suites and the session cache need these settings. The functions come from
the library that `ssl` itself has loaded. The SSL_CTX pointer is the first field of the Python object.

Sources: SSL_CTX_set_ciphersuites(3), SSL_CTX_set_session_cache_mode(3), SSL_CTX_set_timeout(3),
SSL_CTX_build_cert_chain(3).
"""

from __future__ import annotations

import _ssl
import ctypes
import ssl
from typing import Any, Final

# From openssl/ssl.h: SSL_CTX_ctrl commands, session cache modes and flags for building a chain.
SET_CACHE_SIZE: Final = 42
SET_CACHE_MODE: Final = 44
BUILD_CHAIN: Final = 105
GET_CHAIN: Final = 115
CACHE_OFF: Final = 0
CACHE_OF_SERVER: Final = 2
CHAIN_MAY_BE_INCOMPLETE: Final = 0x8


def _library() -> Any:
    """Return the OpenSSL library behind `ssl`. A hidden symbol raises AttributeError on access."""
    return ctypes.CDLL(getattr(_ssl, "__file__", None))


def _pointer(context: ssl.SSLContext) -> ctypes.c_void_p:
    return ctypes.c_void_p.from_address(id(context) + object.__basicsize__)


def set_cipher_suites(context: ssl.SSLContext, names: str) -> bool:
    """Allow only these TLS 1.3 cipher suites. Return False if OpenSSL knows none of the names."""
    function = _library().SSL_CTX_set_ciphersuites
    function.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
    return bool(function(_pointer(context), names.encode()) == 1)


def set_session_cache(context: ssl.SSLContext, size: int, timeout_s: int) -> None:
    """Enable the server's session cache. A size of 0 is unlimited."""
    _control(context, SET_CACHE_MODE, CACHE_OF_SERVER)
    _control(context, SET_CACHE_SIZE, size)
    function = _library().SSL_CTX_set_timeout
    function.argtypes = [ctypes.c_void_p, ctypes.c_long]
    function(_pointer(context), timeout_s)


def forget_sessions(context: ssl.SSLContext) -> None:
    """Disable session resumption, so that every connection needs a full handshake."""
    _control(context, SET_CACHE_MODE, CACHE_OFF)
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0


def build_chain(context: ssl.SSLContext) -> None:
    """Complete a lone certificate with its issuers among the loaded CAs. A chain in the file stays as it is.

    OpenSSL otherwise builds and verifies the same chain in every handshake. It still does if this call fails.
    """
    chain = ctypes.c_void_p()
    _control(context, GET_CHAIN, 0, ctypes.addressof(chain))
    if not chain.value:
        _control(context, BUILD_CHAIN, CHAIN_MAY_BE_INCOMPLETE)
        _library().ERR_clear_error()


def _control(context: ssl.SSLContext, command: int, value: int, address: int = 0) -> None:
    function = _library().SSL_CTX_ctrl
    function.argtypes = [ctypes.c_void_p, ctypes.c_int, ctypes.c_long, ctypes.c_void_p]
    function(_pointer(context), command, value, address)
