"""Bind the API client to one namespace while the operator works for a resource.

The operator's permissions cover every tenant, so the client itself must refuse to leave the namespace. The
binding is a context variable and not a separate client object. It therefore also covers the components that
all clusters share, and every task that a reconcile starts.

A RedoubtUser is the only resource that may refer to another namespace. Its controller binds the client to the
cluster's namespace for one read.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

from redoubt_operator.kube.errors import ApiError
from redoubt_operator.kube.resources import NODE_CLAIMS, NODES, VOLUMES, Resource

# A reconcile may read these cluster-scoped kinds, to find lost or drifted nodes and pinned volumes.
READABLE_EVERYWHERE: Final = frozenset({NODES, NODE_CLAIMS, VOLUMES})

_namespace: Final[ContextVar[str | None]] = ContextVar("namespace", default=None)


@contextmanager
def confined_to(namespace: str) -> Iterator[None]:
    """Refuse the requests of this task, and of the tasks that it starts, outside a namespace."""
    assert namespace, "an empty namespace would mean all namespaces"
    token = _namespace.set(namespace)
    try:
        yield
    finally:
        _namespace.reset(token)


def check_scope(verb: str, resource: Resource, namespace: str) -> None:
    """Raise ApiError if a request would leave the namespace to which the client is bound."""
    bound = _namespace.get()
    if bound in (None, namespace) or (verb == "GET" and resource in READABLE_EVERYWHERE):
        return
    message = f"a resource in namespace {bound} cannot use {resource.plural} outside that namespace"
    raise ApiError(403, "OutsideNamespace", message, api_message=message)
