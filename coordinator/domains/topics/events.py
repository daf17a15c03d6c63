"""Finds subscribers that hang: messages wait for them, and they take none."""

from __future__ import annotations

from itertools import islice
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from coordinator.api.monitoring.domain_events import DomainEvents
from coordinator.api.monitoring.words import span
from coordinator.domains.topics import model
from coordinator.domains.topics.outstanding import Outstanding
from coordinator.domains.topics.serving import feeds
from coordinator_sdk.protocol.monitoring import WARNING, ClusterFinding

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.domains.topics.fanout import Fanout, LiveSubscription
    from coordinator.node.node import Node

HANGING_MS: Final = 30_000
"""For how long a subscriber must have taken nothing."""
FOUND_MAX: Final = 20
LOOKED_AT_MAX: Final = 500
"""So many subscriptions of a namespace are looked at: those that have been behind for longest."""
DASHBOARD: Final = "dashboard"
"""The name of the subscription of a page, which rests while nobody looks at it."""

_Place = tuple[int, int | None]
"""How far a subscription has come: its revision, and what it may still be sent."""
_Places = WeakKeyDictionary["LiveSubscription", tuple[_Place, int]]


class HangingSubscribers:
    """Looks at the subscriptions of a member that are not up to date.

    Args:
        node: The member.
    """

    def __init__(self, node: Node) -> None:
        self._node = node
        self._places: _Places = WeakKeyDictionary()

    def find(self, now_ms: int) -> Iterator[ClusterFinding]:
        """Give the subscribers that hang."""
        count = 0
        places, self._places = self._places, WeakKeyDictionary()
        for feed in list(feeds(self._node).values()):
            for subscription in list(islice(feed.fanout.behind, LOOKED_AT_MAX)):
                if subscription.request.name == DASHBOARD:
                    continue
                place = subscription.replay.revision, subscription.budget
                before, since_ms = places.get(subscription, (None, now_ms))
                if place != before:
                    since_ms = now_ms
                self._places[subscription] = place, since_ms
                is_blocked = subscription.budget == 0 or subscription.outlet.is_full
                if is_blocked and now_ms - since_ms >= HANGING_MS and count < FOUND_MAX:
                    count += 1
                    yield self._finding(feed.fanout, subscription, since_ms, now_ms)

    def _finding(
        self, fanout: Fanout, subscription: LiveSubscription, since_ms: int, now_ms: int
    ) -> ClusterFinding:
        request = subscription.request
        who = request.name or f"at {subscription.peer}"
        waiting = ""
        if not model.is_wildcard(request.pattern):
            outstanding = Outstanding(fanout.namespace)
            for _ in outstanding.look_at(fanout.records(), request.pattern):
                pass
            waiting = f"; {subscription.lag(outstanding):,} wait"
        return ClusterFinding(
            "subscriber_stuck",
            WARNING,
            f"Subscriber {who} of {request.pattern} hangs: it has taken no message for "
            f"{span(now_ms - since_ms)}{waiting}",
            f"Look at the program at {subscription.peer}: what it does with a message does not "
            "end. Restart it; it goes on where it was.",
            since_ms=since_ms,
            member=self._node.member_id,
            domain=model.DOMAIN,
            namespace=fanout.namespace,
            name=request.pattern,
        )


EVENTS = DomainEvents(find=lambda node: HangingSubscribers(node).find)
