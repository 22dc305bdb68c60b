"""Read from the HTTP ports of member Pods and job Pods.

A tenant controls what these Pods run. The operator therefore follows no redirect, which could lead to any
host in its network, and limits the size of a response.
"""

from typing import Final

import aiohttp

from redoubt_operator.servers.tls import TlsSettings

# The requested series take a few kilobytes. A much longer response is not from Redoubt.
RESPONSE_BYTES_MAX: Final = 1 << 20


async def get_from_pod(
    session: aiohttp.ClientSession, ip: str, port: int, path: str, encryption: TlsSettings | None = None
) -> bytes:
    """Return the body of a response. Raises aiohttp.ClientError, TimeoutError or OSError."""
    host = f"[{ip}]" if ":" in ip else ip
    url = f"{'http' if encryption is None else 'https'}://{host}:{port}{path}"
    context, name = (True, None) if encryption is None else (encryption.context, encryption.host)
    async with session.get(
        url,
        ssl=context,
        server_hostname=name,
        allow_redirects=False,
        # A small compressed response could expand to any size.
        headers={"Accept-Encoding": "identity"},
        auto_decompress=False,
    ) as response:
        if response.status != 200:
            raise aiohttp.ClientError(f"HTTP status {response.status}")
        body = bytearray()
        async for chunk in response.content.iter_any():
            body += chunk
            if len(body) > RESPONSE_BYTES_MAX:
                raise aiohttp.ClientError("the response exceeds 1 MiB")
    return bytes(body)
