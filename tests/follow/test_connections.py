"""A connection that ends before the first reply names the usual cause."""

from __future__ import annotations

import socket
import threading

import pytest

from redoubt.toolkit.connection import LinkError
from redoubt.toolkit.options import ConnectionOptions
from redoubt.toolkit.transfer.connections import TransferClient


def test_a_server_that_closes_a_plain_connection_may_require_tls() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def hang_up() -> None:
            listener.accept()[0].close()

        threading.Thread(target=hang_up, daemon=True).start()
        with pytest.raises(LinkError, match="Check whether the server requires TLS"):
            TransferClient(ConnectionOptions(), *listener.getsockname()).connect()
