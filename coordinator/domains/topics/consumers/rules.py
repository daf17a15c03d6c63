"""The permission rules of consumer groups. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.state.permissions.core_rules import may_write
from coordinator.state.permissions.rules import Requester, Rule, may_use_guard
from coordinator_sdk.protocol.consumers import (
    ConsumerGroupFollow,
    ConsumerGroupGet,
    ConsumerGroupList,
    ConsumerPositionList,
    DeadLetterList,
)

if TYPE_CHECKING:
    from coordinator_sdk.protocol.consumers import ConsumerGroupSet, MessageComplete


def _group(requester: Requester, namespace: str, name: str) -> records.ConsumerGroupRecord | None:
    stored = requester.get(records.key("group", namespace, name))
    return None if stored is None else records.decode_group(stored.value)


def _may_consume(requester: Requester, request: Any) -> bool:
    """Return whether a requester may subscribe to a group's topics, and owns the session."""
    pattern = getattr(request, "pattern", "")
    group = _group(requester, request.namespace, request.name)
    patterns = {pattern} if pattern else set()
    if group is not None:
        patterns.add(group.pattern)
    return (
        all(_may(requester, "topic:subscribe", request.namespace, each) for each in patterns)
        and (bool(patterns) or requester.rights.may_some("topic:subscribe", request.namespace))
        and requester.owns(getattr(request, "session", 0))
    )


def _may(requester: Requester, action: str, namespace: str, pattern: str) -> bool:
    prefix, rights = pattern_prefix(pattern), requester.rights
    if prefix is None:
        return rights.may(action, namespace, pattern)
    return rights.may_all(action, namespace, prefix)


def _may_set(requester: Requester, request: ConsumerGroupSet) -> bool:
    """Return whether a requester may create or change a group.

    Holding retention affects publishers, so to hold more it also needs ``topic:operate``.
    """
    if not _may_consume(requester, request):
        return False
    group = _group(requester, request.namespace, request.name)
    pattern = request.pattern or (group.pattern if group is not None else "")
    holds_more = bool(request.hold)
    if request.hold is None and group is not None and group.hold:
        holds_more = pattern != group.pattern or request.headers not in (None, group.headers)
    return not (holds_more and pattern) or _may(
        requester, "topic:operate", request.namespace, pattern
    )


def _may_complete(requester: Requester, request: MessageComplete) -> bool:
    """Return whether a requester may consume, and make all writes and publishes of a request."""
    may = requester.rights.may
    return (
        _may_consume(requester, request)
        and all(may_write(requester, put) for put in request.puts)
        and all(may_write(requester, delete) for delete in request.deletes)
        and all(
            may("topic:publish", publish.namespace, publish.topic)
            and may_use_guard(requester, publish.guard)
            for publish in request.publishes
        )
    )


def _may_operate(requester: Requester, request: Any) -> bool:
    """Return whether a requester has ``topic:operate`` on all topics of a group."""
    group = _group(requester, request.namespace, request.name)
    if group is None:
        return requester.rights.may_some("topic:operate", request.namespace)
    return _may(requester, "topic:operate", request.namespace, group.pattern)


def _hide(requester: Requester, request: Any, result: Any) -> None:
    result.groups[:] = [
        group for group in result.groups if _may_see(requester, request.namespace, group)
    ]


def _may_see(requester: Requester, namespace: str, group: Any) -> bool:
    """Return whether a requester may see a group; a search result has only its name."""
    pattern = getattr(group, "pattern", "")
    if not pattern and (record := _group(requester, namespace, group.name)) is not None:
        pattern = record.pattern
    return bool(pattern) and _may(requester, "topic:subscribe", namespace, pattern)


CONSUME: Final = Rule("`topic:subscribe` on all topics of the group, own session", _may_consume)
OPERATE: Final = Rule("`topic:operate` on all topics of the group", _may_operate)
SET: Final = Rule("as for the group; `topic:operate`, too, to hold retention", _may_set)
COMPLETE: Final = Rule("as for the group, and for each write", _may_complete)

QUERIES: Final[dict[type[Any], Rule]] = {
    ConsumerGroupGet: CONSUME,
    ConsumerGroupList: Rule(
        "`topic:subscribe`; shows what it is allowed on",
        lambda requester, request: requester.rights.may_some("topic:subscribe", request.namespace),
        _hide,
    ),
    ConsumerPositionList: CONSUME,
    ConsumerGroupFollow: CONSUME,
    DeadLetterList: CONSUME,
}
"""Part of the query rules of the topics domain."""
