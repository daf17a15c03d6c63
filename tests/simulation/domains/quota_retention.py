"""Topics that share a small quota: only unheld messages with the default retention yield to it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.quotas import before_11 as quota_retention
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import features, systemkey
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.consumers import ConsumerGroupSet
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.topics import Retention, TopicCreate, TopicPublish
from tests.simulation.client import Client, Refused
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

NAMESPACE: Final = "tight"
QUOTA_BYTES: Final = 8000
PROTECTED: Final = ("archive", "held")
"""A topic whose retention was set, and one that a group holds. Each gets only two messages."""


async def use_tight_quota(work: Workload, client: Client) -> None:
    """Publish more than the quota has room for."""
    setup = [
        QuotaPut(NAMESPACE, "", QUOTA_BYTES),
        TopicCreate(NAMESPACE, "archive", Retention()),
        ConsumerGroupSet(NAMESPACE, "absent", "held"),
        *(
            TopicPublish(NAMESPACE, each, f"{each} {id}".encode().ljust(700), id=id)
            for each in PROTECTED
            for id in "ab"
        ),
    ]
    while not work.is_ending:
        try:
            if setup:
                format = await client.read(lambda node: node.machine.format)
                if format >= features.RETENTION_FITS_QUOTA:
                    await client.change(setup[0])
                    del setup[0]
            else:
                topic = client.rng.choice(("near", "far"))
                payload = b"tight %d" % client.rng.getrandbits(60)
                await client.change(TopicPublish(NAMESPACE, topic, payload.ljust(400)))
        except Refused as refused:
            if isinstance(refused.error, NoSpace) and refused.error.details["limit"] == "namespace":
                work.record.violate(f"default retention has filled a quota: {refused.error}")
        await work.pause()


def check_tight_quota(record: Record) -> list[str]:
    """No protected message is deleted."""
    prefixes = tuple(model.messages(NAMESPACE, topic)[0] for topic in PROTECTED)
    return [
        f"revision {revision.number} deleted {systemkey.unpack(event.kv.key)} for the quota"
        for revision in record.revisions
        for space, event in revision.events
        if space == SYSTEM and not event.kv.version and event.kv.key.startswith(prefixes)
    ]


def make_no_room(make_room: Any) -> Any:
    """No topic yields to the quota."""
    return lambda *arguments: None


def shrink_any_topic(has_default_retention: Any) -> Any:
    """A topic yields to the quota although its retention was set."""
    return property(lambda record: True)


DOMAIN = SimulatedDomain(
    use_tight_quota,
    check_tight_quota,
    mistakes={
        "retention ignores the quota": (quota_retention, "make_room", make_no_room),
        "the quota cuts a set retention": (
            model.TopicRecord,
            "has_default_retention",
            shrink_any_topic,
        ),
    },
    share=0.1,
)
