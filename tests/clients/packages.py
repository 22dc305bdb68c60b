"""The client libraries that the tests run as separate programs, and their versions."""

from __future__ import annotations

from typing import Final

from testbed.client_libraries import class_path_with, node_path_with, python_with

PYTHON_PACKAGES: Final = ("celery[redis]==5.7.0", "rq==3.1.0", "cachelib==0.17.2", "django==6.1.*")
JSON_PACKAGES: Final = ("redis-om==1.2.0", "langchain-redis==0.2.6")
NODE_PACKAGES: Final = ("ioredis@6", "bullmq@6")
JEDIS: Final = """\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>tests</groupId><artifactId>clients</artifactId><version>1</version>
  <dependencies><dependency>
    <groupId>redis.clients</groupId><artifactId>jedis</artifactId><version>8.0.2</version>
  </dependency></dependencies>
</project>
"""


def python_of_clients() -> str:
    """Return the Python that has Celery, RQ, cachelib and Django."""
    return python_with(*PYTHON_PACKAGES)


def python_of_json_clients() -> str:
    """Return the Python that has Redis OM and LangChain."""
    return python_with(*JSON_PACKAGES)


def modules_of_clients() -> str:
    """Return where Node.js finds ioredis and BullMQ."""
    return node_path_with(*NODE_PACKAGES)


def jars_of_clients() -> str:
    """Return the class path that has Jedis."""
    return class_path_with(JEDIS)
