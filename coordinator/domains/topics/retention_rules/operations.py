"""The API of retention rules."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.api.field_rules import invalid
from coordinator.api.registry import Change, Operation, Query
from coordinator.api.route import Route
from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import check_pattern
from coordinator.domains.topics.retention import AGE_TICK_MIN_MS
from coordinator.domains.topics.retention_rules import records
from coordinator_sdk.protocol.topics import (
    RetentionRuleDelete,
    RetentionRuleList,
    RetentionRuleListResult,
    RetentionRuleSet,
    TopicInfo,
)

if TYPE_CHECKING:
    from coordinator.api.reading import View
    from coordinator.state.domain import Records


def with_rule(view: Records, info: TopicInfo) -> TopicInfo:
    """Add the rule that applies to the view of a topic."""
    if (rule := records.rule_for(view, info.namespace, info.topic)) is not None:
        info.rule = rule.pattern
        record = model.read_topic(view, info.namespace, info.topic)
        if record is not None and not record.has_own_age:
            info.max_idle_ms = rule.max_idle_ms
    return info


def _check_set(request: RetentionRuleSet) -> None:
    check_pattern(request)
    for name in ("max_age_ms", "max_idle_ms"):
        if 0 < (getattr(request, name) or 0) < AGE_TICK_MIN_MS:
            raise invalid(name, f"must be at least {AGE_TICK_MIN_MS} ms, or 0 for no limit")


def _list(view: View, request: RetentionRuleList) -> RetentionRuleListResult:
    return RetentionRuleListResult(list(records.read(view, request.namespace).values()))


_UNCHANGED: Final = "0 removes the limit. If omitted or null, it is unchanged."

OPERATIONS: Final[dict[type[Any], Operation]] = {
    RetentionRuleSet: Change(
        _check_set,
        route=Route(
            "PUT /retention-rules/{pattern}",
            "Create or change the retention rule for a pattern",
            example={"max_messages": 100, "max_idle_ms": 86_400_000},
            descriptions={
                "max_age_ms": f"How long a new topic keeps a message. {_UNCHANGED}",
                "max_messages": f"How many messages a new topic keeps. {_UNCHANGED}",
                "max_bytes": f"How many bytes a new topic keeps. {_UNCHANGED}",
                "max_idle_ms": f"Delete a topic after this long without a publish. {_UNCHANGED}",
            },
        ),
    ),
    RetentionRuleDelete: Change(
        # The pattern is not checked, so that a rule which an earlier release accepted can go.
        route=Route("DELETE /retention-rules/{pattern}", "Delete a retention rule")
    ),
    RetentionRuleList: Query(
        _list, route=Route("GET /retention-rules", "List retention rules in order of precedence")
    ),
}
"""Part of the operations of the topics domain."""
