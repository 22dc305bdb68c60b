"""redis-py and valkey-glide with default options.

`../drivers.py` starts this program and describes the requests.
"""

import asyncio
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module
from pathlib import Path
from typing import Any

import redis

THREADS_MAX = 100  # A blocked redis-py client must not delay another client.
clients: dict[str, Any] = {}


async def connect(library: str, topology: str, host: str, password: str, ca: str = "") -> Any:
    """Create a client from only an address, a password and a CA."""
    is_cluster = topology == "Cluster"
    if library == "redis-py":
        tls = {"ssl": True, "ssl_ca_certs": ca} if ca else {}
        kind: Any = redis.RedisCluster if is_cluster else redis.Redis
        return await asyncio.to_thread(kind, host=host, password=password, **tls)
    glide = import_module("glide")  # Only this program's own environment has the package.
    name = "GlideClusterClient" if is_cluster else "GlideClient"
    options = {"credentials": glide.ServerCredentials(password)}
    if ca:
        trust = glide.TlsAdvancedConfiguration(root_pem_cacerts=await asyncio.to_thread(Path(ca).read_bytes))
        advanced = getattr(glide, f"Advanced{name}Configuration")(tls_config=trust)
        options |= {"use_tls": True, "advanced_config": advanced}
    configuration = getattr(glide, f"{name}Configuration")([glide.NodeAddress(host)], **options)
    return await getattr(glide, name).create(configuration)


async def answer(client: str, verb: str, *words: str) -> None:
    """Perform one request, and print its duration and its error."""
    began, problem = time.monotonic(), ""
    try:
        if verb == "open":
            clients[client] = await connect(*words)
        elif asyncio.iscoroutinefunction(method := getattr(clients[client], verb)):
            await method(*(words[::-1] if verb == "publish" else words))  # GLIDE takes the message first.
        else:
            await asyncio.to_thread(method, *words)
    except Exception as error:
        problem = " ".join(f"{type(error).__name__}: {error}".split())
    # One write, because valkey-glide logs to the same stream from another thread.
    print(f"\nreply {client} {round(1000 * (time.monotonic() - began))} {problem}\n", end="", flush=True)


async def main() -> None:
    """Answer requests until the input ends."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(THREADS_MAX))
    async with asyncio.TaskGroup() as requests:
        while line := await asyncio.to_thread(sys.stdin.readline):
            requests.create_task(answer(*line.split()))


if __name__ == "__main__":
    asyncio.run(main())
