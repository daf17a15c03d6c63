"""Default, limited and held topics, lagging and healthy groups, and keys share a small quota."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import replace

from coordinator.domains.topics import model
from coordinator.domains.topics.quotas import admission, commands, policy, records
from coordinator.state.keyspace.records import SYSTEM
from coordinator.wire import features
from coordinator_sdk.errors import NoSpace
from coordinator_sdk.protocol.quotas import QuotaPut
from tests.domains.topics.quotas.mix import MESSAGE_BYTES, Checker, Mix
from tests.simulation.client import Client, Refused, Session
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from tests.simulation.record import Record
    from tests.simulation.workload import Workload

NAMESPACE: Final = "tight"
CAPACITY: Final = 64
QUOTA_BYTES: Final = CAPACITY * MESSAGE_BYTES
SESSION_TTL_MS: Final = 20_000


async def use_tight_quota(work: Workload, client: Client) -> None:
    """Run the mix, until anything but the quota refuses one of its commands."""
    while await client.read(lambda node: node.machine.format) < features.SHARED_QUOTAS:
        if work.is_ending:
            return
        await work.pause()
    session = Session(client, SESSION_TTL_MS)
    with suppress(Refused):
        await client.change(QuotaPut(NAMESPACE, "", QUOTA_BYTES))
        await client.change(QuotaPut(NAMESPACE, "shop/"))
        await session.open()
        work.sessions.append(session)
        mix = Mix(client.rng, NAMESPACE, session.id, CAPACITY)
        mix.acknowledged = work.record.acknowledged
        steps, answer = mix.commands(), None
        while not (work.is_ending or mix.violations):
            answer = await _answer(client, steps.send(answer))
            await work.pause()
        for violation in mix.violations:
            work.record.violate(violation)
    session.stop_renewing()


async def _answer(client: Client, command: Any) -> Any:
    try:
        return await client.change(command)
    except Refused as refused:
        if isinstance(refused.error, NoSpace) and refused.error.details["limit"] == "namespace":
            return refused.error
        raise


def check_tight_quota(record: Record) -> list[str]:
    """Every change of the namespace keeps the rule."""
    checker = Checker(NAMESPACE, QUOTA_BYTES)
    return [
        f"revision {revision.number}: {violation}"
        for revision in record.revisions
        for violation in checker.check(event for space, event in revision.events if space == SYSTEM)
    ]


def see_no_backlog(has_backlog: Any) -> Any:
    """No publish is refused for a backlog."""
    return lambda *arguments: False


def refuse_every_topic(marks: Any) -> Any:
    """A mark also refuses the topics that its group does not read."""
    return lambda txn, command: marks(txn, replace(command, topic="readings.0"))


def cut_the_smallest_first(fair_sizes: Any) -> Any:
    """The small topic loses its messages in place of the large ones."""

    def unfair(sizes: Any, budget: int, small: int) -> Any:
        kept = yield from fair_sizes(sizes, budget, small)
        return {topic: 0 if topic[1] == "small" else 1 << 30 for topic in kept}

    return unfair


def forget_the_floor(initialize: Any) -> Any:
    """Histories are cut to nothing."""

    def init(shares: Any, *arguments: Any) -> None:
        initialize(shares, *arguments)
        if shares.surplus:
            shares.floor, shares.surplus = 0, shares.history - 2 * MESSAGE_BYTES

    return init


def shrink_any_topic(yields: Any) -> Any:
    """A topic yields to the quota although its retention was set."""
    return lambda *arguments: True


def cut_held_messages(cut: Any) -> Any:
    """A cut takes a whole topic, and believes that its groups have handled everything."""

    def cut_all(
        txn: Any, namespace: str, topic: str, record: Any, oldest: Any, enough: int = 0
    ) -> Any:
        record.released = 1 << 62, 1 << 62
        return cut(txn, namespace, topic, record, txn.scan(*model.messages(namespace, topic)))

    return cut_all


def refuse_acknowledgments(admit: Any) -> Any:
    """What a consumer publishes is treated like any other message."""

    def admit_as_new(txn: Any, *arguments: Any) -> None:
        txn.is_finishing = False
        admit(txn, *arguments)

    return admit_as_new


def cut_neighbors(admit: Any) -> Any:
    """A publish makes room in another topic."""

    def admit_and_cut(txn: Any, command: Any, record: Any) -> None:
        admit(txn, command, record)
        if command.topic == "clicks" and txn.get(records.levels_key(NAMESPACE)):
            commands.apply_cut(txn, commands.TopicsCut(NAMESPACE, [("logs.0", 1 << 62, 1)]))

    return admit_and_cut


def count_nothing(write_topic: Any) -> Any:
    """A topic forgets how many messages it has lost."""
    return lambda txn, namespace, topic, record: write_topic(
        txn, namespace, topic, replace(record, removed_by_quota=0)
    )


DOMAIN = SimulatedDomain(
    use_tight_quota,
    check_tight_quota,
    mistakes={
        "a backlog fills the quota": (admission, "_has_backlog", see_no_backlog),
        "a backlog blocks its neighbors": (admission, "_marks", refuse_every_topic),
        "the quota cuts a small topic": (policy, "_fair_sizes", cut_the_smallest_first),
        "the quota cuts below the floor": (policy._Shares, "__init__", forget_the_floor),
        "the quota cuts a set retention": (records, "yields", shrink_any_topic),
        "the quota cuts held messages": (commands, "cut", cut_held_messages),
        "consumers cannot catch up": (admission, "admit", refuse_acknowledgments),
        "a publish cuts its neighbors": (admission, "admit", cut_neighbors),
        "the quota counts nothing": (model, "write_topic", count_nothing),
    },
    clients=1,
    share=0.1,
)
