"""Uses Redis OM's JsonModel and LangChain's cache. Arguments: the port, and "cluster" for a cluster."""

import os
import sys

URL = f"redis://:{os.environ['REDIS_PASSWORD']}@127.0.0.1:{sys.argv[1]}"
# Redis OM also opens a default connection, which must not reach another server.
os.environ["REDIS_OM_URL"] = URL

from langchain_core.outputs import Generation  # noqa: E402
from langchain_redis import RedisCache  # noqa: E402
from redis import Redis, RedisCluster  # noqa: E402
from redis_om import EmbeddedJsonModel, JsonModel  # noqa: E402

client = (RedisCluster if "cluster" in sys.argv else Redis).from_url(URL, decode_responses=True)


class Address(EmbeddedJsonModel):
    city: str


class Customer(JsonModel, index=True):
    name: str
    balance: float
    addresses: list[Address]

    class Meta:
        database = client


cache = RedisCache(redis_client=client, ttl=600)
for number in range(20):
    customer = Customer(name=f"Zoë {number}", balance=number / 3, addresses=[Address(city="Oslo")]).save()
    assert Customer.get(customer.pk).model_dump() == customer.model_dump()
    assert client.type(customer.key()) == "ReJSON-RL"
    assert Customer.delete(customer.pk) == 1

    prompt, answer = f"Who is {customer.pk}?", [Generation(text=customer.name)]
    assert cache.lookup(prompt, "model") is None
    cache.update(prompt, "model", answer)
    assert cache.lookup(prompt, "model") == answer
print("both libraries work")
