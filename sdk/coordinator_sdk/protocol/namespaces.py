"""Namespaces as a whole: adding one for a team, listing them, and removing one."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

from .quotas import Usage
from .requests import ChangeRequest, RepeatableRequest

CONFIG_ROOT: Final = "config/"
"""The key prefix of the configuration documents of all namespaces."""


def folder_name(namespace: str) -> str:
    """Return a namespace as one part of a key, with a final slash; none is a prefix of another.

    Any ``/`` or ``%`` in the name is percent-encoded.
    """
    return namespace.replace("%", "%25").replace("/", "%2F") + "/"


class NamespaceAdd(ChangeRequest["NamespaceAddResult"], tag="namespaces.add"):
    """Set up a team's namespace in one step: its roles, key prefix and quota.

    For a namespace that is set up already, it changes only what is given, and creates the roles
    that are missing.

    Attributes:
        namespace: Its name.
        prefix: The prefix of its keys; by default its name and a slash.
        max_bytes: Its quota in bytes; 0 for no limit, None to leave it unchanged.
        max_objects: Its quota in objects; 0 for no limit, None to leave it unchanged.
    """

    namespace: str
    prefix: str = ""
    max_bytes: int | None = None
    max_objects: int | None = None


class NamespaceAddResult(Struct, array_like=True):
    """Answer to `NamespaceAdd`: the key prefix and the roles of the namespace."""

    revision: int
    changed: bool
    prefix: str
    roles: list[str]


class NamespaceRemove(ChangeRequest["NamespaceRemoveResult"], tag="namespaces.remove"):
    """Start removing a namespace with its records, keys, quota and roles.

    The cluster completes the removal by itself; meanwhile it rejects changes there.
    """

    namespace: str


class NamespaceRemoveResult(Struct, array_like=True):
    """Answer to `NamespaceRemove`; ``changed`` is False if there is nothing to remove."""

    revision: int
    changed: bool


class NamespaceList(RepeatableRequest["NamespaceListResult"], tag="namespaces.list"):
    """List the namespaces whose names start with ``prefix``, with their usage and quota."""

    prefix: str = ""
    limit: int = 0
    page: str = ""


class NamespaceInfo(Struct, array_like=True):
    """A namespace that has records or a quota, or was set up for a team.

    Attributes:
        name: Its name.
        usage: What it stores, by kind, and its quota.
        prefix: The prefix of its keys; empty if it was not set up for a team.
        roles: The roles that were created for it.
        is_removing: Whether it is being removed.
    """

    name: str
    usage: Usage
    prefix: str = ""
    roles: list[str] = []
    is_removing: bool = False


class NamespaceListResult(Struct, array_like=True):
    """Answer to `NamespaceList`, sorted by name; ``next`` is the next page, if there is one."""

    namespaces: list[NamespaceInfo]
    next: str = ""
