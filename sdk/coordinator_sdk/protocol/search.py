"""Search across the names of all objects."""

from __future__ import annotations

from msgspec import Struct

from .requests import RepeatableRequest


class NameSearch(RepeatableRequest["SearchResult"], tag="cluster.search"):
    """Find the names that contain a text, ignoring case, among those that the caller may see.

    Instances are also found by their address, and sessions by their host.

    Attributes:
        text: The text.
        namespace: The namespace in which the domains are searched.
        limit: Return at most this many matches, the best ones.
    """

    text: str
    namespace: str = "default"
    limit: int = 20


class FoundName(Struct, array_like=True):
    """A name that was found.

    Attributes:
        kind: The kind of object: a domain, such as ``locks``; ``sessions``, ``members``, ``config``
            for a document, or ``keys``.
        name: The name; for a session, its process.
        part: For a service, the instance; for a session or member, its id.
        about: Further details, such as the holder of a lock or the address that matched.
        holder_process: The holder as ``application@host/pid``, if it has an application name.
    """

    kind: str
    name: str
    part: str = ""
    about: str = ""
    holder_process: str = ""


class SearchResult(Struct, array_like=True):
    """Answer to `NameSearch`, best match first.

    ``is_whole`` is False if there were too many names to search them all.
    """

    names: list[FoundName]
    is_whole: bool = True
