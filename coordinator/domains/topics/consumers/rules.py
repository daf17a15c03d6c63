"""The permission rules of consumer groups. Pure.

A group is authorized by its patterns, and each message by its own topic: a group keeps the messages
of a pattern that it has lost. A user with no right to any of its patterns is answered as if the
group did not exist, except that its name is taken: all subscribers of a namespace share the names.
A consumer can tell that its group has other patterns than its own.

In a group with ``hold``, turning that off or replacing the patterns takes ``topic:subscribe`` on
the dormant patterns too. Dead letters prevent a rewind even if its sender may not read them.

A group's full history takes ``topic:subscribe`` on the whole namespace. For other users it starts
when the group was created, or last dropped a pattern that they may not read.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics.consumers import records
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.state.permissions.core_rules import may_write
from coordinator.state.permissions.rules import Requester, Rule, may_use_guard
from coordinator.wire import features
from coordinator_sdk.errors import PermissionDenied
from coordinator_sdk.protocol.auth import PERMISSION_DENIED
from coordinator_sdk.protocol.consumers import (
    ConnectedConsumersGet,
    ConsumerActivityGet,
    ConsumerExcessGet,
    ConsumerGroupFollow,
    ConsumerGroupGet,
    ConsumerGroupList,
    ConsumerGroupSet,
    ConsumerPositionList,
    DeadLetterDropAll,
    DeadLetterList,
    DeadLetterReplayAll,
    InFlightList,
    OldestWaitingGet,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from coordinator_sdk.protocol.consumers import ConsumerGroupInfo, MessageComplete

Group = records.ConsumerGroupRecord | None


def _is_hidden(requester: Requester, namespace: str, patterns: list[str]) -> bool:
    """Return whether a requester may not know of a group with these patterns."""
    return not any(
        _may(requester, action, namespace, pattern)
        for pattern in patterns
        for action in ("topic:subscribe", "topic:operate")
    )


def _is_isolated(requester: Requester, request: Any) -> bool:
    """Return whether groups are hidden from a request: in the log, only from format 6 on."""
    return requester.format >= features.USER_ISOLATION or not request.is_change


def _of_group(check: Callable[[Requester, Any, Group], bool]) -> Callable[[Requester, Any], bool]:
    """Make the check of a request for a group; it raises `NotFound` for a hidden group."""

    def allows(requester: Requester, request: Any) -> bool:
        group = records.group_record(requester, request.namespace, request.name)
        if check(requester, request, group):
            return True
        if (
            group is not None
            and _is_isolated(requester, request)
            and _is_hidden(requester, request.namespace, records.patterns_of(group))
            and check(requester, request, None)
        ):
            if not isinstance(request, ConsumerGroupSet):
                is_query = not (request.is_change or isinstance(request, ConsumerGroupFollow))
                raise records.no_group(request.name, is_query=is_query)
            raise _name_taken(request.name) if request.pattern else records.no_pattern(request.name)
        return False

    return allows


def _name_taken(name: str) -> PermissionDenied:
    """Return the error for creating a group under a hidden group's name; it reveals only that."""
    text = f"the name {name!r} is taken by a consumer group of topics on which you lack"
    return PermissionDenied(f"{PERMISSION_DENIED}: {text} topic:subscribe", missing=[])


def may_read_pattern(requester: Requester, namespace: str, pattern: str) -> bool:
    """Return whether a requester may subscribe to all topics of a pattern."""
    return _may(requester, "topic:subscribe", namespace, pattern)


def history_start(requester: Requester, namespace: str, name: str) -> int | None:
    """Return the revision since which a group has had only topics that a requester may read.

    None if it has others now, or does not exist.
    """
    stored = requester.get(records.key("group", namespace, name))
    if stored is None:
        return None
    group = records.decode_group(stored.value)
    may_read = partial(may_read_pattern, requester, namespace)
    if not all(map(may_read, records.patterns_of(group))):
        return None
    if all(map(may_read, group.former)):
        return stored.create_revision
    return max(stored.create_revision, group.narrowed_revision)


def _may_subscribe(requester: Requester, request: Any, patterns: list[str]) -> bool:
    """Return whether a requester may subscribe to patterns; without any, to some topic."""
    if not patterns:
        return requester.rights.may_some("topic:subscribe", request.namespace)
    return all(may_read_pattern(requester, request.namespace, each) for each in patterns)


def _may_read(requester: Requester, request: Any, group: Group) -> bool:
    """Return whether a requester may subscribe to all patterns of a group."""
    return _may_subscribe(requester, request, [] if group is None else records.patterns_of(group))


def _may_get(requester: Requester, request: Any, group: Group) -> bool:
    """At a past revision, `hide_group` decides by the patterns of that time."""
    if group is None or request.revision:
        return _may_subscribe(requester, request, [])
    return _may_subscribe(requester, request, records.active_patterns(group))


def _may_take(requester: Requester, request: Any, group: Group) -> bool:
    """Return whether a requester may consume its pattern, and add it to the group if it is new."""
    if not requester.owns(getattr(request, "session", 0)):
        return False
    if group is None:
        has_pattern = request.pattern and _is_isolated(requester, request)
        return _may_subscribe(requester, request, [request.pattern] if has_pattern else [])
    # A group of an earlier format ignores the pattern of a request.
    pattern = (group.patterns and request.pattern) or records.default_pattern(group)
    if pattern in records.patterns_of(group):
        return _may_subscribe(requester, request, [pattern])
    return _may_subscribe(requester, request, [pattern, *records.active_patterns(group)]) and (
        not group.hold
        or requester.format >= features.SAFE_GROUPS
        or _may(requester, "topic:operate", request.namespace, pattern)
    )


def _may_consume(requester: Requester, request: Any, group: Group) -> bool:
    """Return whether a requester may consume one of a group's patterns, and owns the session."""
    choices = [[]] if group is None else [[each] for each in records.patterns_of(group)]
    is_allowed = any(_may_subscribe(requester, request, patterns) for patterns in choices)
    return is_allowed and requester.owns(request.session)


def _may(requester: Requester, action: str, namespace: str, pattern: str) -> bool:
    prefix, rights = records.covered_prefix(pattern), requester.rights
    if prefix is None:
        return rights.may(action, namespace, pattern)
    return rights.may_all(action, namespace, prefix)


def _may_set(requester: Requester, request: ConsumerGroupSet, group: Group) -> bool:
    """Return whether a requester may create or change a group.

    Before format 10, it also needs ``topic:operate`` to hold more.
    """
    if requester.format >= features.WORK_QUEUES and _is_publishers_hold(requester, request, group):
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
    elif group is not None and _releases_hold(request, group):
        active = known
    if not _may_subscribe(requester, request, own + active):
        return False
    if requester.format >= features.SAFE_GROUPS:
        return True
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


def _releases_hold(request: ConsumerGroupSet, group: records.ConsumerGroupRecord) -> bool:
    """Return whether a request lets retention delete the backlog of a group's other patterns."""
    return group.hold and (request.hold is False or bool(request.pattern and not request.joins))


def _only_joins(request: ConsumerGroupSet, group: records.ConsumerGroupRecord) -> bool:
    """Return whether a request leaves the settings and the other patterns of a group unchanged."""
    return request.joins and all(
        getattr(request, name) in (None, getattr(group, name)) for name in records.SETTINGS
    )


def _may_complete(requester: Requester, request: MessageComplete, group: Group) -> bool:
    """Return whether a requester may consume, and make all writes and publishes of a request."""
    may = requester.rights.may
    return (
        _may_consume(requester, request, group)
        and all(may_write(requester, put) for put in request.puts)
        and all(may_write(requester, delete) for delete in request.deletes)
        and all(
            may("topic:publish", publish.namespace, publish.topic)
            and may_use_guard(requester, publish.guard)
            for publish in request.publishes
        )
    )


def _may_operate(requester: Requester, request: Any, group: Group) -> bool:
    """Return whether a requester has ``topic:operate`` on all topics of a group."""
    if group is None:
        return requester.rights.may_some("topic:operate", request.namespace)
    patterns = records.patterns_of(group)
    return all(_may(requester, "topic:operate", request.namespace, each) for each in patterns)


def _may_remove(requester: Requester, request: Any, group: Group) -> bool:
    """Return whether a requester may operate a group, or has created it and may still read it."""
    if _may_operate(requester, request, group):
        return True
    return (
        group is not None
        and is_own(group, requester.actor)
        and _may_read(requester, request, group)
    )


def is_own(group: records.ConsumerGroupRecord, user: str) -> bool:
    """Return whether a user has created a group, and nobody else has made it hold."""
    is_requested = group.hold and not group.holds_by_default
    return group.creator == user != "" and (not is_requested or group.held_by == user)


def _hide(requester: Requester, request: Any, result: Any) -> None:
    result.groups[:] = [group for group in result.groups if _redact(requester, request, group)]


def hide_group(requester: Requester, request: ConsumerGroupGet, info: ConsumerGroupInfo) -> None:
    """Remove the patterns that a requester may not read; raise if it may not see the group."""
    if _is_hidden(requester, request.namespace, info.patterns or [info.pattern]):
        raise records.no_group(request.name, is_query=True)
    if not _redact(requester, request, info):
        needs = _ALL_TOPICS.replace("`", "")
        raise PermissionDenied(f"{PERMISSION_DENIED}: needs {needs}", missing=[])


def _redact(requester: Requester, request: Any, info: Any) -> bool:
    """Remove dormant patterns that a requester may not read; False if it may not see the group."""
    namespace = request.namespace
    if not hasattr(info, "pattern"):  # A search result has only a name.
        group = records.group_record(requester, namespace, info.name)
        return group is not None and _may_subscribe(
            requester, request, records.active_patterns(group)
        )
    patterns = info.patterns or [info.pattern]
    readable = [each for each in patterns if may_read_pattern(requester, namespace, each)]
    if readable == patterns:
        return True
    group = None if request.revision else records.group_record(requester, namespace, info.name)
    dormant = [each.pattern for each in group.patterns if each.is_dormant] if group else []
    info.patterns = readable if len(readable) > 1 else []
    return info.pattern in readable and set(patterns) <= {*readable, *dormant}


def _message_list(field: str) -> Rule:
    """Return the rule of a list of a group's messages, which may be of its former patterns."""

    def hide(requester: Requester, request: Any, result: Any) -> None:
        may, messages = requester.rights.may, getattr(result, field)
        messages[:] = [
            each for each in messages if may("topic:subscribe", request.namespace, each.topic)
        ]

    return Rule(_BY_TOPIC, READ.allows, hide)


_ALL_TOPICS: Final = "`topic:subscribe` on all topics of the group"
_OWN_TOPICS: Final = "`topic:subscribe` on the consumer's pattern, and session ownership"
_BY_TOPIC: Final = f"{_ALL_TOPICS} (filtered by topic)"
READ: Final = Rule(_ALL_TOPICS, _of_group(_may_read))
TAKE: Final = Rule(_OWN_TOPICS, _of_group(_may_take))
CONSUME: Final = Rule(_OWN_TOPICS, _of_group(_may_consume))
OPERATE: Final = Rule("`topic:operate` on all topics of the group", _of_group(_may_operate))
REMOVE: Final = Rule(
    f"{OPERATE.needs}; or `topic:subscribe` if the caller created the group and no other user "
    "enabled `hold`",
    _of_group(_may_remove),
)
SET: Final = Rule(
    f"{_ALL_TOPICS}; or `topic:publish` to create a work queue",
    _of_group(_may_set),
    needs_before_10=f"{_ALL_TOPICS}; also `topic:operate` to enable `hold`; if the group has the "
    "same name as its topic, `topic:publish` alone is enough to enable `hold`",
)
COMPLETE: Final = Rule(f"{_OWN_TOPICS}; permission for each write", _of_group(_may_complete))

QUERIES: Final[dict[type[Any], Rule]] = {
    ConsumerGroupGet: Rule(_ALL_TOPICS, _of_group(_may_get)),
    ConsumerGroupList: Rule(
        "`topic:subscribe` (filtered)",
        lambda requester, request: requester.rights.may_some("topic:subscribe", request.namespace),
        _hide,
    ),
    ConsumerPositionList: READ,
    ConsumerActivityGet: READ,
    ConsumerExcessGet: OPERATE,
    DeadLetterReplayAll: OPERATE,
    DeadLetterDropAll: OPERATE,
    ConnectedConsumersGet: READ,
    ConsumerGroupFollow: TAKE,
    DeadLetterList: _message_list("letters"),
    InFlightList: _message_list("messages"),
    OldestWaitingGet: Rule(_BY_TOPIC, READ.allows),
}
"""Part of the query rules of the topics domain."""
