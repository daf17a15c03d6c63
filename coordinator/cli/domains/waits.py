"""The ``why`` commands: follow the chain from a holder to what it waits for, and its holder."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.cli import output

if TYPE_CHECKING:
    from coordinator.cli.command import Context
    from coordinator_sdk.protocol.locks import LockWaiter

VISITED_MAX = 100
"""The most locks, semaphores and elections that one command visits."""


async def why(kind: str, context: Context) -> None:
    """Print the holders of a name, what they wait for, and so on, breadth first.

    Args:
        kind: The domain of the name: ``locks``, ``semaphores`` or ``elections``.
        context: The command line.
    """
    to_visit = [(kind, context.arguments(1, 1)[0])]
    answers = []
    async with context.client() as client:
        for kind, name in to_visit:
            info = await getattr(client, kind).get(name)
            holders = _holders(info)
            answers.append({"kind": kind, "name": name, "holders": output.plain(holders)})
            wanted = []
            if not holders and kind == "locks" and info.queue:
                wanted = [(kind, other) for other in info.queue[0].also]
            if not context.is_json:
                _print_holders(f"{_noun(kind)} {output.clean(name)}", holders)
                if wanted:
                    _print_reserved(info.queue[0])
            for holder in holders:
                awaited = holder.waits_for
                if awaited is not None and awaited.namespace == context.namespace:
                    wanted += [(awaited.kind, other) for other in (awaited.name, *awaited.also)]
            for target in wanted:
                if target not in to_visit and len(to_visit) < VISITED_MAX:
                    to_visit.append(target)
    if context.is_json:
        output.say_json(answers)


def _holders(info: Any) -> list[Any]:
    """Return the holders of a lock or semaphore, or the leader of an election."""
    leader = getattr(info, "leader", None)
    return [leader] if leader else getattr(info, "holders", [])


def _print_reserved(waiter: LockWaiter) -> None:
    output.say(
        f"  it is reserved for {output.clean(output.process(waiter))}, owner "
        f"{output.clean(waiter.owner)}, who waits for {_and(waiter.also)} as well"
    )


def _noun(kind: str) -> str:
    """Return the noun for a grant of a domain; that of an election is a leadership."""
    return "leadership" if kind == "elections" else kind.removesuffix("s")


def _and(names: list[str]) -> str:
    return " and ".join(map(output.clean, names))


def _print_holders(title: str, holders: list[Any]) -> None:
    if not holders:
        output.say(f"{title} is free")
    for holder in holders:
        line = (
            f"{title} is held by {output.clean(output.process(holder))}, "
            f"owner {output.clean(holder.owner)}, for {output.since(holder.since_ms)}"
        )
        awaited = holder.waits_for
        if awaited is not None:
            line += f"; it waits for {_noun(awaited.kind)} {_and([awaited.name, *awaited.also])}"
        output.say(line)
