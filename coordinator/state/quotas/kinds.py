"""How the records of a domain count against the quota of their namespace. Pure.

A record's bytes are *counted*, or they are *overhead*. Counted is what users create, and only
commands that may be refused can add to it. Overhead is what the cluster keeps in order to work with
that, such as deliveries and statuses. It has an allowance of its own, so that the work goes on when
the quota is used up.

Overhead consists of instance statuses and session-bound instances; retention state and deleted
topics; the index of delivery times; a consumer group's patterns, positions, indexes, messages in
flight and redeliveries; a dead letter's key and reason; a schedule's state and runs; job outcomes
stored after the quota is reached; latches that were reset; and the limits of semaphores and rate
limits that were not set with ``resize``.

An object's bytes include its parts: an instance's probe options, a group's header filter, a latch's
arrivals and a discovery token's members. A delayed message counts at the size it will have when
published.

Each of the following counts as one object:

* A permanent service instance.
* A topic, a retained or delayed message, a consumer group or a dead letter.
* A schedule, a job's last outcome, a latch or a discovery token.
* A semaphore or rate limit that was set with ``resize``.
* A configuration document, or a key under a prefix that has a quota.

The ids that topics remember for deduplication, and the archived versions of configuration
documents, count as bytes but not as objects.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, NamedTuple

from coordinator.state.keyspace.records import OVERHEAD_BYTES
from coordinator_sdk.protocol.kv import KeyValue

Measure = Callable[[KeyValue], int]
"""Returns the counted bytes of a record; the rest of it is overhead."""
Writer = Literal["publisher", "consumer", "overdraft", "other"]
"""Who adds data. Other data has room beside all messages. Messages that free space or can be
deleted again may use the *overdraft*; in format 10, consumers had a smaller room instead."""
CLUSTER: Final = ""
"""Stands for the cluster's quota where the namespace of a quota is expected."""
OVERDRAFT_SHARE: Final = 8
"""The overdraft is the quota divided by this."""


class Gauge(NamedTuple):
    """One limit of a quota: its unit, how much of it is used, and its size."""

    unit: Literal["bytes", "objects", "overhead_bytes"]
    used: int
    limit: int


class RecordKind(NamedTuple):
    """How one kind of record counts.

    Attributes:
        title: What users call the things that it belongs to, in the plural.
        is_counted: False if all of it is overhead.
        is_object: Whether it counts as an object, if it has counted bytes.
        measure: For a record that is not counted with its plain size.
        namespace_at: The position of the namespace in its key.
    """

    title: str
    is_counted: bool
    is_object: bool
    measure: Measure | None = None
    namespace_at: int = 0


def objects(title: str, measure: Measure | None = None) -> RecordKind:
    """Declare records that are one object each."""
    return RecordKind(title, True, True, measure)


def parts(title: str, measure: Measure | None = None, namespace_at: int = 0) -> RecordKind:
    """Declare records that add counted bytes to an object."""
    return RecordKind(title, True, False, measure, namespace_at)


def overhead(title: str, namespace_at: int = 0) -> RecordKind:
    """Declare records that the cluster keeps in order to work with objects."""
    return RecordKind(title, False, False, None, namespace_at)


def size_with(record: KeyValue, value_bytes: int) -> int:
    """Return the size that a record would have with a value of this length."""
    return len(record.key) + value_bytes + OVERHEAD_BYTES


GRANT_RECORDS: Final = ("holder", "waiter", "ticket", "owner", "blocked", "set", "finished")
"""The records of grants, which are exempt in every domain."""


@dataclass(frozen=True)
class Accounting:
    """How a domain is subject to the quotas of namespaces.

    Attributes:
        kinds: Its records, by the third part of their keys; None for exempt ones. Those that are
            not listed count as objects, under the name of the domain.
        essential: Its commands that no quota refuses. They must not add counted bytes or objects
            without asking `DomainTxn.quota_refusal`. That holds for timers and hooks too.
        exempt: Its commands that change only exempt records, so that nothing needs to be counted.
        message_titles: The titles of the records that publishing creates. They cannot take the room
            that `coordinator.state.growth.has_room_beside_messages` leaves to other writes.
        progress_titles: The titles whose pure overhead records track the consumption of messages.
        settings: Its commands that no quota refuses unless they add counted bytes, such as a change
            of retention. The overhead that they add to an object must be bounded.
    """

    kinds: Mapping[str, RecordKind | None] = field(default_factory=dict)
    essential: Collection[type[Any]] = ()
    exempt: Collection[type[Any]] = ()
    message_titles: Collection[str] = ()
    progress_titles: Collection[str] = ()
    settings: Collection[type[Any]] = ()
