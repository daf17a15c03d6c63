"""The initial members of a new cluster, whether from flags or from discovery. Pure.

As in etcd, a member's id derives from its peer URLs and the cluster token, so that members that are
restored from one backup compute the same ids without talking to each other.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from coordinator.config import parse_url

POSITIVE: Final = (1 << 63) - 1
"""Ids are positive 63-bit numbers."""


@dataclass(frozen=True)
class InitialCluster:
    """The initial members of a cluster.

    Attributes:
        names_to_urls: The peer URLs of each member by name, in the order given.
        token: Goes into the member ids.
        has_names: Whether all members know each other by these names. If not, only URLs and
            ids are the same on all of them, and names must not get into replicated state.
    """

    names_to_urls: Mapping[str, tuple[str, ...]]
    token: str
    has_names: bool = True

    @classmethod
    def parse(cls, text: str, token: str, *, allows_unnamed: bool = False) -> Self:
        """Parse the value of ``--initial-cluster``: ``a=http://10.0.0.1:2380,b=...``.

        A repeated name gives that member several URLs. With ``allows_unnamed``, the URL stands in
        for an empty name, which ``member add`` prints for other members that have not started.

        Raises:
            ValueError: It is malformed, or two members have the same URL.
        """
        urls_by_name: dict[str, list[str]] = {}
        for part in (part.strip() for part in text.split(",")):
            if not part:
                continue
            name, equals, url = part.partition("=")
            if allows_unnamed and not name:
                name = url
            if not equals or not name.strip():
                raise ValueError(f"{part!r} does not have the form NAME=URL")
            urls_by_name.setdefault(name.strip(), []).append(peer_url(url.strip()))
        return cls.of(urls_by_name, token)

    @classmethod
    def of(cls, names_to_urls: Mapping[str, Sequence[str]], token: str) -> Self:
        """Create one from names and URLs.

        Raises:
            ValueError: There is no member, one has no URL, or two have the same.
        """
        if not names_to_urls:
            raise ValueError("at least one member is required")
        owners: dict[str, str] = {}
        for name, urls in names_to_urls.items():
            if not urls:
                raise ValueError(f"member {name!r} has no peer URL")
            for url in urls:
                if url in owners:
                    raise ValueError(f"{url} is listed twice: {owners[url]!r} and {name!r}")
                owners[url] = name
        return cls({name: tuple(urls) for name, urls in names_to_urls.items()}, token)

    def __str__(self) -> str:
        """Format it as a value of ``--initial-cluster``."""
        return ",".join(
            f"{name}={url}" for name, urls in self.names_to_urls.items() for url in urls
        )

    def member_id(self, name: str) -> int:
        """Return the id of the named member."""
        return member_id(self.names_to_urls[name], self.token)


def peer_url(text: str) -> str:
    """Return the canonical form of a peer URL, which is compared and hashed.

    Raises:
        ValueError: The URL is invalid.
    """
    try:
        return str(parse_url(text))
    except ValueError as error:
        raise ValueError(f"{text!r}: invalid peer URL: {error}") from None


def member_id(peer_urls: Iterable[str], token: str) -> int:
    """Derive a member's id from its peer URLs and the cluster token."""
    return _digest("".join(sorted(peer_urls)).encode() + token.encode())


def cluster_id(members: Iterable[int]) -> int:
    """Derive a restored cluster's id from numbers that all its members know."""
    return _digest(b"".join(member.to_bytes(8, "big") for member in sorted(members)))


def _digest(data: bytes) -> int:
    # Not for security. It is etcd's hash, so that ids can be predicted the same way.
    digest = hashlib.sha1(data, usedforsecurity=False).digest()
    return (int.from_bytes(digest[:8], "big") & POSITIVE) or 1
