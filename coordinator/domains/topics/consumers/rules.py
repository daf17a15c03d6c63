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
    ConsumerGroupSet,
    ConsumerPositionList,
    DeadLetterList,
    InFlightList,
    OldestWaitingGet,
)

if TYPE_CHECKING:
    from coordinator_sdk.protocol.consumers import MessageComplete


def _group(requester: Requester, namespace: str, name: str) -> records.ConsumerGroupRecord | None:
    stored = requester.get(records.key("group", namespace, name))
    return None if stored is None else records.decode_group(stored.value)


def _may_subscribe(requester: Requester, request: Any, patterns: list[str]) -> bool:
    """Return whether a requester may subscribe to patterns; without any, to some topic."""
    if not patterns:
        return requester.rights.may_some("topic:subscribe", request.namespace)
    return all(_may(requester, "topic:subscribe", request.namespace, each) for each in patterns)


def _may_read(requester: Requester, request: Any) -> bool:
    """Return whether a requester may subscribe to all topics whose messages a group may have."""
    group = _group(requester, request.namespace, request.name)
    return _may_subscribe(requester, request, [] if group is None else records.patterns_of(group))


def _may_get(requester: Requester, request: Any) -> bool:
    group = _group(requester, request.namespace, request.name)
    return _may_subscribe(requester, request, records.active_patterns(group) if group else [])


def _may_take(requester: Requester, request: Any) -> bool:
    """Return whether a requester may consume its pattern, and add it to the group if it is new."""
    group = _group(requester, request.namespace, request.name)
    if not requester.owns(getattr(request, "session", 0)):
        return False
    if group is None:
        return _may_subscribe(requester, request, [])
    # A group of an earlier format ignores the pattern of a request.
    pattern = (group.patterns and request.pattern) or records.default_pattern(group)
    if pattern in records.patterns_of(group):
        return _may_subscribe(requester, request, [pattern])
    return _may_subscribe(requester, request, [pattern, *records.active_patterns(group)]) and (
        not group.hold or _may(requester, "topic:operate", request.namespace, pattern)
    )


def _may_consume(requester: Requester, request: Any) -> bool:
    """Return whether a requester may consume one of a group's patterns, and owns the session."""
    group = _group(requester, request.namespace, request.name)
    choices = [[]] if group is None else [[each] for each in records.patterns_of(group)]
    is_allowed = any(_may_subscribe(requester, request, patterns) for patterns in choices)
    return is_allowed and requester.owns(request.session)


def _may(requester: Requester, action: str, namespace: str, pattern: str) -> bool:
    prefix, rights = pattern_prefix(pattern), requester.rights
    if prefix is None:
        return rights.may(action, namespace, pattern)
    return rights.may_all(action, namespace, prefix)


def _may_set(requester: Requester, request: ConsumerGroupSet) -> bool:
    """Return whether a requester may create or change a group.

    Holding retention affects publishers, so to hold more it also needs ``topic:operate``.
    """
    group = _group(requester, request.namespace, request.name)
    if requester.format >= 6 and _is_publishers_hold(requester, request, group):
        return True
    own = [request.pattern] if request.pattern else []
    known = [] if group is None else records.patterns_of(group)
    active = [] if group is None else records.active_patterns(group)
    if (
        group is not None
        and group.patterns
        and request.pattern in known
        and _only_joins(request, group)
    ):
        active = []
    if not _may_subscribe(requester, request, own + active):
        return False
    keeps_others = not own or (request.joins and group is not None and bool(group.patterns))
    held = own + known if keeps_others else own
    if request.hold is None and group is not None and group.hold:
        if request.headers in (None, group.headers):
            held = [pattern for pattern in own if pattern not in known]
    elif not request.hold:
        held = []
    return all(_may(requester, "topic:operate", request.namespace, each) for each in held)


def _is_publishers_hold(
    requester: Requester, request: ConsumerGroupSet, group: records.ConsumerGroupRecord | None
) -> bool:
    """Return whether a publisher only asks that the group named after its topic holds that topic.

    This is how the sender of a work queue protects its messages. It gains little power over other
    publishers, because it could already push their messages out. It may choose the
    acknowledgement timeout of a new group, so that long tasks are not redelivered.
    """
    topic = request.name
    expected = ConsumerGroupSet(request.namespace, topic, topic, hold=True)
    if group is None or group.ack_within_ms == request.ack_within_ms:
        expected.ack_within_ms = request.ack_within_ms
    return (
        request == expected
        and pattern_prefix(topic) is None
        and (group is None or records.patterns_of(group) == [topic])
        and requester.rights.may("topic:publish", request.namespace, topic)
    )


def _only_joins(request: ConsumerGroupSet, group: records.ConsumerGroupRecord) -> bool:
    """Return whether a request leaves the settings and the other patterns of a group unchanged."""
    return request.joins and all(
        getattr(request, name) in (None, getattr(group, name)) for name in records.SETTINGS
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
    patterns = records.patterns_of(group)
    return all(_may(requester, "topic:operate", request.namespace, each) for each in patterns)


def _may_remove(requester: Requester, request: Any) -> bool:
    """Return whether a requester may operate a group, or has created it and may still read it."""
    if _may_operate(requester, request):
        return True
    group = _group(requester, request.namespace, request.name)
    return (
        group is not None
        and group.creator == requester.actor != ""
        and (not group.hold or group.held_by == requester.actor)
        and _may_read(requester, request)
    )


def _hide(requester: Requester, request: Any, result: Any) -> None:
    result.groups[:] = [
        group for group in result.groups if _may_see(requester, request.namespace, group)
    ]


def _may_see(requester: Requester, namespace: str, group: Any) -> bool:
    """Return whether a requester may see a group; a search result has only its name."""
    pattern = getattr(group, "pattern", "")
    patterns = [pattern] if pattern else []
    is_single = patterns and not group.patterns
    if not is_single and (record := _group(requester, namespace, group.name)) is not None:
        patterns = records.active_patterns(record)
    return bool(patterns) and all(
        _may(requester, "topic:subscribe", namespace, each) for each in patterns
    )


_ALL_TOPICS: Final = "`topic:subscribe` on all topics of the group"
_OWN_TOPICS: Final = "`topic:subscribe` on the consumer's pattern, own session"
READ: Final = Rule(_ALL_TOPICS, _may_read)
TAKE: Final = Rule(_OWN_TOPICS, _may_take)
CONSUME: Final = Rule(_OWN_TOPICS, _may_consume)
OPERATE: Final = Rule("`topic:operate` on all topics of the group", _may_operate)
REMOVE: Final = Rule(
    f"{OPERATE.needs}; or `topic:subscribe` for its creator, unless another user has made it hold",
    _may_remove,
)
SET: Final = Rule(
    "as for the group; `topic:operate`, too, to hold retention; `topic:publish` alone to make the "
    "group named after a topic hold it",
    _may_set,
)
COMPLETE: Final = Rule("as for the group, and for each write", _may_complete)

QUERIES: Final[dict[type[Any], Rule]] = {
    ConsumerGroupGet: Rule(_ALL_TOPICS, _may_get),
    ConsumerGroupList: Rule(
        "`topic:subscribe`; shows what it is allowed on",
        lambda requester, request: requester.rights.may_some("topic:subscribe", request.namespace),
        _hide,
    ),
    ConsumerPositionList: READ,
    ConsumerGroupFollow: TAKE,
    DeadLetterList: READ,
    InFlightList: READ,
    OldestWaitingGet: READ,
}
"""Part of the query rules of the topics domain."""
