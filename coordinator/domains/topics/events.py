"""The findings of topics: refusals, hanging subscribers, shortened histories, and groups."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from coordinator.api.monitoring.domain_events import DomainEvents, Find, resolved
from coordinator.api.monitoring.formatting import counted, in_namespace, span
from coordinator.domains.topics import model
from coordinator.domains.topics.consumers import findings as consumers
from coordinator.domains.topics.outstanding import Outstanding
from coordinator.domains.topics.quotas.findings import KIND as SHORTENED
from coordinator.domains.topics.quotas.findings import shortest_histories
from coordinator.domains.topics.refusal_findings import KIND as REFUSED
from coordinator.domains.topics.refusal_findings import RefusedPublishers
from coordinator.domains.topics.subscriptions import feeds
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.domains.topics.fanout import Fanout, LiveSubscription
    from coordinator.node.node import Node

HANGING_MS: Final = 30_000
"""How long a blocked subscriber must have taken nothing to be reported."""
FINDINGS_MAX: Final = 20
CHECKED_MAX: Final = 500
"""Most subscriptions of a namespace that are checked: those that have been behind longest."""
DASHBOARD: Final = "dashboard"
"""The name of the dashboard's subscriptions, which pause while their page is not visible."""

_Progress = tuple[int, int | None]
"""A subscription's progress: its revision and its remaining credit."""
_ProgressSince = WeakKeyDictionary["LiveSubscription", tuple[_Progress, int]]


class HangingSubscribers:
    """Checks the subscriptions of a member that are behind.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._progress: _ProgressSince = WeakKeyDictionary()

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Return the subscribers that hang."""
        count = 0
        previous, self._progress = self._progress, WeakKeyDictionary()
        for feed in list(feeds(self._node).values()):
            for subscription in list(islice(feed.fanout.behind, CHECKED_MAX)):
                if subscription.request.name == DASHBOARD:
                    continue
                progress = subscription.replay.revision, subscription.budget
                before, since_ms = previous.get(subscription, (None, now_ms))
                if progress != before:
                    since_ms = now_ms
                self._progress[subscription] = progress, since_ms
                is_blocked = subscription.budget == 0 or subscription.outlet.is_full
                if is_blocked and now_ms - since_ms >= HANGING_MS and count < FINDINGS_MAX:
                    count += 1
                    yield self._finding(feed.fanout, subscription, since_ms, now_ms)

    def _finding(
        self, fanout: Fanout, subscription: LiveSubscription, since_ms: int, now_ms: int
    ) -> ClusterFinding:
        request = subscription.request
        who = repr(request.name) if request.name else f"at {subscription.peer}"
        waiting = ""
        if not model.is_wildcard(request.pattern):
            outstanding = Outstanding(fanout.namespace)
            for _ in outstanding.scan(fanout.records(), request.pattern):
                pass
            waiting = f". Its backlog is {counted(subscription.lag(outstanding), 'message')}"
        return ClusterFinding(
            "subscriber_stuck",
            WARNING,
            f"Subscriber {who} of {request.pattern!r}{in_namespace(fanout.namespace)} is stuck: "
            f"it has not read a message for {span(now_ms - since_ms)}{waiting}",
            f"Find out what the program at {subscription.peer} is waiting for, or restart it.",
            since_ms=since_ms,
            member=self._node.member_id,
            domain=model.DOMAIN,
            namespace=fanout.namespace,
            name=request.pattern,
        )


def _finder(node: Node) -> Find:
    finders = RefusedPublishers(node), HangingSubscribers(node), shortest_histories(node)
    return lambda now_ms: (finding for each in finders for finding in each.find(now_ms))


EVENTS = DomainEvents(
    find=_finder,
    scan=consumers.ConsumerScan,
    resolutions={
        "subscriber_stuck": resolved("a subscriber of {name} was stuck for {duration}"),
        REFUSED: resolved("publishers to topic {name} were refused for {duration}"),
        SHORTENED: resolved("a quota shortened the history of topic {name} for {duration}"),
        **consumers.RESOLUTIONS,
    },
    readers={consumers.DOMAIN: consumers.may_read},
)
