"""A bounded log of the events of the last hour.

Repetitions are merged into one event with a count, so that a flapping instance does not displace
other events. For the same reason, only some instances of a large service get events of their own.
"""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING, Final

from coordinator_sdk.protocol.monitoring import ClusterEvent

if TYPE_CHECKING:
    from coordinator.api.monitoring.domain_events import EventDescription

EVENTS_MAX: Final = 1000
KEPT_MS: Final = 3_600_000
MERGE_MS: Final = 300_000
"""Repetitions within this time of the first occurrence are merged."""
TEXT_MAX: Final = 1000
SUBJECTS_MAX: Final = 10
"""Most subjects of one object that have their own events of a kind at the same time."""
OTHERS: Final = "*"

_Key = tuple[str, str, str, str]


class EventLog:
    """The events of the last hour, the oldest first."""

    def __init__(self) -> None:
        self._events: dict[int, ClusterEvent] = {}
        self._latest: dict[_Key, dict[str, int]] = {}
        """The ids of the events into which repetitions are merged, by subject."""
        self._began_ms: dict[int, int] = {}
        self._last_id = 0

    def record(
        self,
        time_ms: int,
        happening: EventDescription,
        *,
        domain: str = "",
        namespace: str = "",
        revision: int = 0,
        began_ms: int = 0,
    ) -> None:
        """Record an event.

        Args:
            time_ms: When, in Unix time.
            happening: Its description.
            domain: The domain that it is about; empty for the cluster itself.
            namespace: The namespace of the affected object.
            revision: At which revision, if it has one.
            began_ms: When the problem that it is about began, if that was earlier.
        """
        key = happening.kind, domain, namespace, happening.name
        latest = self._latest[key] = {
            subject: id
            for subject, id in self._latest.get(key, {}).items()
            if time_ms - self._events[id].first_ms < MERGE_MS
        }
        subject, what = happening.subject, happening.what
        if subject not in latest and len(latest) >= SUBJECTS_MAX and happening.of_others:
            subject, what = OTHERS, happening.of_others
        count, first_ms, began_ms = 1, time_ms, began_ms or time_ms
        if (earlier := self._events.get(latest.get(subject, 0))) is not None:
            count, first_ms = earlier.count + 1, earlier.first_ms
            began_ms = min(began_ms, self._began_ms.pop(earlier.id))
            del self._events[earlier.id]
        self._last_id = id = self._last_id + 1
        latest[subject], self._began_ms[id] = id, began_ms
        self._events[id] = ClusterEvent(
            id=id,
            time_ms=time_ms,
            kind=happening.kind,
            level=happening.level,
            what=what[:TEXT_MAX],
            count=count,
            first_ms=first_ms,
            revision=revision,
            domain=domain,
            namespace=namespace,
            name=happening.name,
            subject=subject,
        )
        self._trim(time_ms)

    def began_ms(self, event: ClusterEvent) -> int:
        """Return the earliest time that an event of this log reveals something about."""
        return self._began_ms[event.id]

    def after(self, id: int, now_ms: int) -> list[ClusterEvent]:
        """Return the events with a higher id, the oldest first."""
        self._trim(now_ms)
        newer = takewhile(lambda event: event.id > id, reversed(self._events.values()))
        return list(newer)[::-1]

    def _trim(self, now_ms: int) -> None:
        while self._events:
            oldest = next(iter(self._events.values()))
            if len(self._events) <= EVENTS_MAX and now_ms - oldest.time_ms <= KEPT_MS:
                return
            del self._events[oldest.id], self._began_ms[oldest.id]
            key = oldest.kind, oldest.domain, oldest.namespace, oldest.name
            latest = self._latest.get(key, {})
            if latest.get(oldest.subject) == oldest.id:
                del latest[oldest.subject]
                if not latest:
                    del self._latest[key]
