"""The records, keys and API views of discovery tokens. Pure.

==================================================  =======================================
``(ns, discovery, token, token)``                   the token, with the size of its cluster
``(ns, discovery, member, token, member id)``       a registered member
``(ns, discovery, end, token)``                     key of its expiry timer; no record
==================================================  =======================================

Invariants:

- A token has at most ``size`` members. They are ordered by create revision, which registering
  again does not change.
- Two members of a token share neither a name nor a peer URL.
- An expired token keeps its record for a while, without members, so that a late member gets
  "expired" instead of "not found".
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from coordinator.state.domain import Records
from coordinator.wire import systemkey
from coordinator_sdk.errors import Gone, NotFound
from coordinator_sdk.protocol.discovery import DiscoveryInfo, DiscoveryMember
from coordinator_sdk.protocol.kv import KeyValue

DOMAIN = "discovery"
SIZE_MAX = 9
"""Most members that a new cluster may start with."""
TTL_MS = 86_400_000
"""How long a token lives."""
REMEMBERED_MS = 86_400_000
"""How long the record of an expired token is kept."""


class TokenRecord(Struct, array_like=True):
    """A token.

    Attributes:
        size: Number of members of the new cluster.
        created_ms: When it was created, by the cluster's clock.
        has_ended: Whether it has expired.
    """

    size: int
    created_ms: int
    has_ended: bool = False


class MemberRecord(Struct, array_like=True):
    """A registered member: its name, its peer URLs, and when it first registered."""

    name: str
    peer_urls: list[str]
    registered_ms: int


encode = msgspec.msgpack.Encoder().encode
decode_token = msgspec.msgpack.Decoder(TokenRecord).decode
decode_member = msgspec.msgpack.Decoder(MemberRecord).decode


def token_key(namespace: str, token: str) -> bytes:
    """Return the key of a token."""
    return systemkey.pack(namespace, DOMAIN, "token", token)


def tokens(namespace: str) -> tuple[bytes, bytes]:
    """Return the range of all tokens of a namespace."""
    return systemkey.children(namespace, DOMAIN, "token")


def member_key(namespace: str, token: str, member: int) -> bytes:
    """Return the key of a registered member."""
    return systemkey.pack(namespace, DOMAIN, "member", token, member)


def members(namespace: str, token: str) -> tuple[bytes, bytes]:
    """Return the range of a token's registered members."""
    return systemkey.children(namespace, DOMAIN, "member", token)


def timer_key(namespace: str, token: str) -> bytes:
    """Return the key of the timer that expires a token, and later deletes it."""
    return systemkey.pack(namespace, DOMAIN, "end", token)


def find(records: Records, namespace: str, token: str) -> TokenRecord:
    """Read a token that has not expired.

    Raises:
        NotFound: There is no such token.
        Gone: It has expired.
    """
    record = records.get(token_key(namespace, token))
    if record is None:
        raise NotFound(
            f"there is no discovery token {token}; a token lives for a day, "
            "`coordctl discovery new` makes one",
            token=token,
        )
    stored_token = decode_token(record.value)
    if stored_token.has_ended:
        raise Gone(
            f"the discovery token {token} has expired: a token lives for a day, "
            "`coordctl discovery new` makes another one",
            token=token,
        )
    return stored_token


def registered_members(records: Records, namespace: str, token: str) -> list[DiscoveryMember]:
    """Return the registered members, in the order of registration."""
    stored = records.scan(*members(namespace, token), limit=SIZE_MAX)
    return sorted(map(_member_view, stored), key=lambda member: member.revision)


def _member_view(record: KeyValue) -> DiscoveryMember:
    stored = decode_member(record.value)
    member = systemkey.unpack(record.key)[4]
    assert isinstance(member, int)
    return DiscoveryMember(
        member, stored.name, stored.peer_urls, record.create_revision, stored.registered_ms
    )


def token_view(records: Records, namespace: str, token: str) -> DiscoveryInfo:
    """Return a token with its registered members.

    Raises:
        NotFound: There is no such token.
        Gone: It has expired.
    """
    stored_token = find(records, namespace, token)
    registered = registered_members(records, namespace, token)
    return DiscoveryInfo(
        namespace,
        token,
        stored_token.size,
        registered,
        len(registered) == stored_token.size,
        stored_token.created_ms,
        stored_token.created_ms + TTL_MS,
    )
