"""The address by which an action refers to a server.

Every module that declares actions on servers needs it, and `actions.py` imports those modules.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ActionTarget:
    """The server in a Pod. The executor does not act if the IP address now belongs to another Pod."""

    pod: str
    uid: str
    ip: str
