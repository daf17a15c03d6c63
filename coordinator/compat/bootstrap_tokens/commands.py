"""The commands that change discovery tokens, as the state machine applies them. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.compat.bootstrap_tokens import model
from coordinator.compat.bootstrap_tokens.model import MemberRecord, TokenRecord
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.permissions.rules import allowed
from coordinator.state.quotas.kinds import Accounting, objects, parts
from coordinator.wire import systemkey
from coordinator_sdk.errors import AlreadyExists, Conflict, Exhausted
from coordinator_sdk.protocol.discovery import (
    DiscoveryGet,
    DiscoveryInfo,
    DiscoveryMember,
    DiscoveryNew,
    DiscoveryNewResult,
    DiscoveryRegister,
)

if TYPE_CHECKING:
    from coordinator_sdk.protocol.kv import KeyValue

TOKENS_MAX = 1000
"""Most tokens in a namespace, including expired ones that are still remembered."""


def apply_new(txn: DomainTxn, command: DiscoveryNew) -> DiscoveryNewResult:
    """Create a token.

    Raises:
        AlreadyExists: The token exists already.
        Exhausted: The namespace has too many tokens.
    """
    namespace, token = command.namespace, command.token
    key = model.token_key(namespace, token)
    if txn.get(key) is not None:
        raise AlreadyExists(f"token: {token} exists already", field="token")
    if txn.count(*model.tokens(namespace), limit=TOKENS_MAX) >= TOKENS_MAX:
        raise Exhausted(
            f"at most {TOKENS_MAX} discovery tokens; each is forgotten two days after it was made",
            limit="discovery_tokens",
        )
    txn.put(key, model.encode(TokenRecord(command.size, txn.meta.clock_ms)))
    txn.set_timer(model.timer_key(namespace, token), model.TTL_MS)
    return DiscoveryNewResult(txn.revision, token, command.size)


def apply_register(txn: DomainTxn, command: DiscoveryRegister) -> DiscoveryInfo:
    """Register a member; one that registers again keeps its position.

    Raises:
        NotFound: There is no such token.
        Gone: The token has expired.
        AlreadyExists: Another member has registered this name or peer URL.
        Conflict: The cluster is complete, without this member or with other URLs for it.
    """
    namespace, token, member = command.namespace, command.token, command.member
    token_record = model.find(txn, namespace, token)
    registered = model.registered_members(txn, namespace, token)
    earlier = [other for other in registered if other.member == member]
    stored = MemberRecord(command.name, command.peer_urls, txn.meta.clock_ms)
    if earlier:
        stored.registered_ms = earlier[0].registered_ms
        if (earlier[0].name, earlier[0].peer_urls) == (stored.name, stored.peer_urls):
            return model.token_view(txn, namespace, token)
    if len(registered) >= token_record.size:
        raise _complete_error(token, registered, earlier)
    _check_distinct(command, registered)
    txn.put(model.member_key(namespace, token, member), model.encode(stored))
    return model.token_view(txn, namespace, token)


def _complete_error(
    token: str, registered: list[DiscoveryMember], earlier: list[DiscoveryMember]
) -> Conflict:
    names = ", ".join(f"{other.name} ({', '.join(other.peer_urls)})" for other in registered)
    if earlier:
        text = f"{earlier[0].name} is one of them under these URLs and can no longer change"
    else:
        text = "a further member joins by `coordctl member add`"
    return Conflict(
        f"the cluster of this token is complete: {names}; {text}",
        token=token,
        size=len(registered),
        members=[other.name for other in registered],
    )


def _check_distinct(command: DiscoveryRegister, registered: list[DiscoveryMember]) -> None:
    for other in registered:
        if other.member == command.member:
            continue
        if other.name == command.name:
            raise AlreadyExists(
                f"name: {other.name!r} is taken by another member of this token, with "
                f"{', '.join(other.peer_urls)}; --name must differ",
                field="name",
            )
        for index, url in enumerate(command.peer_urls):
            if url in other.peer_urls:
                raise AlreadyExists(
                    f"peer_urls[{index}]: {url} is taken by {other.name!r} of this token",
                    field=f"peer_urls[{index}]",
                )


def on_timer(txn: DomainTxn, key: bytes) -> None:
    """Mark a token as expired; when the timer fires again, delete it."""
    namespace, _, _, token = map(str, systemkey.unpack(key))
    record = txn.get(model.token_key(namespace, token))
    if record is None:
        return
    stored = model.decode_token(record.value)
    if stored.has_ended:
        txn.delete(record.key)
        return
    for member in txn.scan(*model.members(namespace, token), limit=model.SIZE_MAX):
        txn.delete(member.key)
    stored.has_ended = True
    txn.put(record.key, model.encode(stored))
    txn.set_timer(key, model.REMEMBERED_MS)


def on_return(txn: DomainTxn, record: KeyValue) -> None:
    """Restart the timer of a token that a restore has brought back."""
    namespace, _, kind, token, *_ = map(str, systemkey.unpack(record.key))
    if kind == "token":
        has_ended = model.decode_token(record.value).has_ended
        ttl_ms = model.REMEMBERED_MS if has_ended else model.TTL_MS
        txn.set_timer(model.timer_key(namespace, token), ttl_ms)


DOMAIN = Domain(
    model.DOMAIN,
    commands={
        DiscoveryNew: DomainCommand(
            apply_new, allowed("discovery:create", on=""), is_consuming=True
        ),
        # The token itself is the secret, so the permission names no particular token.
        DiscoveryRegister: DomainCommand(
            apply_register, allowed("discovery:join", on=""), is_consuming=True
        ),
    },
    queries={
        DiscoveryGet: allowed("discovery:join", on=""),
    },
    on_timer=on_timer,
    on_return=on_return,
    accounting=Accounting(kinds={"token": objects("discovery"), "member": parts("discovery")}),
)
