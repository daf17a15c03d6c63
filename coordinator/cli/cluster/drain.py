"""The ``drain`` and ``hand-over`` commands: move locks, leaderships and traffic off a host."""

from __future__ import annotations

import asyncio
import time
from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from coordinator.cli import output
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.values import seconds
from coordinator_sdk.errors import NotFound, NotHeld, PermissionDenied
from coordinator_sdk.protocol.jobs import RUNNING
from coordinator_sdk.protocol.services import DRAINING, PASSING, WARNING
from coordinator_sdk.protocol.tickets import GRANT_DOMAINS

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from coordinator.cli.command import CommandSet, Context, Parser
    from coordinator_sdk import Client, Instance
    from coordinator_sdk.elections import Elections
    from coordinator_sdk.locks import Locks
    from coordinator_sdk.protocol.elections import ElectionCandidate, ElectionLeader
    from coordinator_sdk.protocol.locks import LockHolder, LockWaiter

_HANDLED_DOMAINS = ("locks", "elections", "semaphores", "groups", "jobs", "schedules")
"""Domains with code of their own here; grants of any other are only named."""
REASON = "host is drained"
"""The status reason of drained instances, by which `drain --off` finds them again."""
WITHIN_MAX = 3600
"""The longest time that a holder can be given to leave, in seconds."""
DRAINED_DOMAINS = ("services", *GRANT_DOMAINS)
POLL_SECONDS = 0.25
GRACE_SECONDS = 2.0
"""How long the command keeps waiting after the holders' deadline, for their replacement."""


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    summary = "ask a lock holder or a leader to hand over to a waiter"
    parser = command_set.command("hand-over", hand_over, "<lock|election> <name>", summary)
    parser.add_argument("--to", default="", metavar="HOST", help="the successor [next in line]")
    _add_flags(parser)
    summary = "move leaderships, locks and traffic off a host, and report when it can be stopped"
    parser = command_set.command("drain", drain, "<host>", summary)
    parser.epilog = (
        "Hosts are named as in `coordctl session ls`. Locks and leaderships without a waiter on "
        "another host cannot be moved, nor can permits, group memberships and runs: the command "
        "lists what is left, and fails."
    )
    _add_flags(parser)
    parser.add_argument("--off", action="store_true", help="send traffic to its services again")


def _add_flags(parser: Parser) -> None:
    add_flag = parser.add_argument
    add_flag("--within", type=seconds, default=30.0, help="how long holders have to leave")
    add_flag("--reason", default="", help="reason, shown to holders and recorded")


async def hand_over(context: Context) -> None:
    """Ask a holder to leave."""
    complaint = "hand-over takes `lock` or `election`, and a name"
    kind, name = context.arguments(2, 2, complaint)
    if kind not in ("lock", "election"):
        raise UsageError(complaint)
    flags = context.flags
    async with context.client() as client:
        domain: Locks | Elections = client.locks if kind == "lock" else client.elections
        result = await domain.hand_over(name, to=flags.to, within=flags.within, reason=flags.reason)
    line = f"{name}: {result.successor} on host {result.host} is to follow"
    output.answer(context, result, output.clean(line))


async def drain(context: Context) -> None:
    """Drain a host or, with ``--off``, restore its traffic."""
    [host] = context.arguments(1, 1, "drain takes the name of a host")
    shown = output.clean(host)
    if context.flags.within > WITHIN_MAX:
        raise UsageError(f"--within: at most {WITHIN_MAX} s")
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(context.client())
        drains: dict[str, _Drain] = {}

        async def poll() -> list[str]:
            """Run one step in every namespace; return descriptions of what is left."""
            sessions = [session for session in await client.sessions.list() if session.host == host]
            if not sessions and not drains:
                raise CommandError(
                    f"no process on {shown} is connected that you may see; "
                    "`coordctl session ls` has the hosts"
                )
            ids = {session.session for session in sessions}
            left = []
            # Each hold is "domain/namespace/name".
            holds = {held for session in sessions for held in session.holds}
            for name in sorted({held.split("/")[1] for held in holds}):
                if name not in drains:
                    namespaced = replace(context, namespace=name).client()
                    drains[name] = _Drain(
                        context, host, await stack.enter_async_context(namespaced)
                    )
                left += await drains[name].step(ids, holds, deadline - time.monotonic())
            if not left and not context.flags.off:
                for held in sorted(holds):
                    left += await drains[held.split("/")[1]].hidden(held)
            return left

        within = context.flags.within
        deadline = time.monotonic() + within
        left = await poll()
        if context.flags.off:
            output.answer(context, {"host": host, "drained": False}, f"{shown} has traffic again")
            return
        while left and time.monotonic() < deadline + GRACE_SECONDS:
            await asyncio.sleep(POLL_SECONDS)
            left = await poll()
    if left:
        raise CommandError(f"{shown} cannot be stopped yet: {'; '.join(left)}")
    output.answer(context, {"host": host, "drained": True}, f"{shown} can be stopped")


class _Drain:
    """Drains a host in one namespace."""

    def __init__(self, context: Context, host: str, client: Client) -> None:
        self._host = host
        self._client = client
        self._is_undoing = context.flags.off
        self._is_json = context.is_json
        self._asked_holders: set[tuple[object, str, int]] = set()
        """Domain, name and token of each holder that this drain has asked to leave."""
        reason = context.flags.reason
        self._reason = f"{REASON}: {reason}" if reason else REASON

    def _say(self, line: str) -> None:
        if not self._is_json:
            output.say(output.clean(line))

    async def step(self, sessions: set[int], holds: set[str], seconds_left: float) -> list[str]:
        """Move what can be moved; return descriptions of what the host still has.

        Args:
            sessions: The ids of the host's sessions.
            holds: What those sessions hold, as in `SessionInfo.holds`.
            seconds_left: How long holders have to leave.
        """
        if self._is_undoing:
            await self._set_status(sessions, [DRAINING], PASSING, "")
            return []
        await self._set_status(sessions, [PASSING, WARNING], DRAINING, self._reason)
        return [
            *await self._hand_over(seconds_left),
            *[left async for left in self._unmovable(holds)],
        ]

    async def hidden(self, held: str) -> list[str]:
        """Report a hold of the host that the user has no permission to see.

        Listings omit it, so the host may still hold it.
        """
        domain, _, name = held.split("/", 2)
        if domain not in DRAINED_DOMAINS:
            return []
        try:
            if domain == "services":
                await self._client.services.discover(name)
            else:
                await getattr(self._client, domain).get(name)
        except PermissionDenied:
            return [f"you lack permission to see what it holds in {domain} {name}"]
        except NotFound:
            pass
        return []

    async def _set_status(
        self, sessions: set[int], statuses: list[str], status: str, reason: str
    ) -> None:
        services = self._client.services
        for summary in await services.list():
            if not any(summary.statuses.get(status) for status in statuses):
                continue
            instances = await services.discover(summary.service, statuses=statuses)
            for instance in instances:
                if instance.session in sessions and self._may_change(instance):
                    with suppress(NotFound):
                        await services.set_status(
                            instance.service, instance.instance, status, reason
                        )
                        self._say(f"instance {instance.instance} of {instance.service}: {status}")

    def _may_change(self, instance: Instance) -> bool:
        """Return False for an instance that is draining for another reason."""
        return instance.status != DRAINING or instance.status_reason.startswith(REASON)

    async def _hand_over(self, seconds_left: float) -> list[str]:
        """Ask the holders on the host to leave, each once; return what they still hold."""
        locks, elections, left = self._client.locks, self._client.elections, []
        for lock in await locks.list():
            if lock.shared:
                if any(map(self._is_here, lock.holders)):
                    left.append(f"it shares lock {lock.name}")
            elif self._is_here(lock.holder):
                queue = (await locks.get(lock.name)).queue if lock.waiting else []
                left.append(f"it holds lock {lock.name}{self._nobody_else(queue)}")
                await self._ask_to_leave(locks, lock.name, lock.holder, queue, seconds_left)
            elif lock.waiting and lock.holder is not None and lock.holder.asked_to_leave:
                left += self._as_successor(f"lock {lock.name}", (await locks.get(lock.name)).queue)
        for election in await elections.list():
            if self._is_here(election.leader):
                name = election.name
                candidates = (await elections.get(name)).candidates if election.waiting else []
                left.append(f"it leads {name}{self._nobody_else(candidates)}")
                await self._ask_to_leave(elections, name, election.leader, candidates, seconds_left)
            elif election.waiting and election.leader and election.leader.asked_to_leave:
                candidates = (await elections.get(election.name)).candidates
                left += self._as_successor(f"election {election.name}", candidates)
        return left

    def _is_here(self, holder: LockHolder | ElectionLeader | None) -> bool:
        return holder is not None and holder.host == self._host

    def _as_successor(
        self, what: str, queue: Sequence[LockWaiter | ElectionCandidate]
    ) -> list[str]:
        """Report that a waiter on this host will succeed a holder that was asked to leave."""
        return [f"it is next in line for {what}"] if queue and queue[0].host == self._host else []

    def _other_hosts(self, queue: Sequence[LockWaiter | ElectionCandidate]) -> list[str]:
        """Return the hosts of possible successors; waiters that need more locks come last."""
        others = [waiter for waiter in queue if waiter.host != self._host]
        others.sort(key=lambda waiter: len(getattr(waiter, "also", "")))
        return [waiter.host for waiter in others]

    def _nobody_else(self, queue: Sequence[LockWaiter | ElectionCandidate]) -> str:
        return "" if self._other_hosts(queue) else ", for which nobody on another host waits"

    async def _ask_to_leave(
        self,
        domain: Locks | Elections,
        name: str,
        holder: LockHolder | ElectionLeader | None,
        queue: Sequence[LockWaiter | ElectionCandidate],
        seconds_left: float,
    ) -> None:
        hosts = self._other_hosts(queue)
        if holder is None or not hosts:
            return
        request = domain, name, holder.token
        if request in self._asked_holders:
            return
        within = max(seconds_left, 1.0)
        with suppress(NotFound, NotHeld):  # The next poll sees the new state.
            await domain.hand_over(
                name, to=hosts[0], within=within, reason=self._reason, token=holder.token
            )
            self._asked_holders.add(request)
            self._say(f"{name}: {hosts[0]} will take over")

    async def _unmovable(self, holds: set[str]) -> AsyncIterator[str]:
        """Yield what only the process itself can end: permits, group memberships and runs."""
        client, host = self._client, self._host
        for semaphore in await client.semaphores.list():
            if f"semaphores/{client.namespace}/{semaphore.name}" not in holds:
                continue  # Otherwise each poll would fetch every semaphore of the cluster.
            holders = (await client.semaphores.get(semaphore.name)).holders
            if any(holder.host == host for holder in holders):
                yield f"it has permits of semaphore {semaphore.name}"
        for group in await client.groups.list():
            if f"groups/{client.namespace}/{group.name}" in holds:
                yield f"it is in group {group.name}"
        for job in await client.jobs.list():
            if job.runner is not None and job.runner.host == host:
                yield f"it runs job {job.name}"
        for schedule in await client.schedules.list():
            if any(run.state == RUNNING and run.host == host for run in schedule.runs):
                yield f"it runs schedule {schedule.name}"
        for hold in sorted(holds):
            domain, _, name = hold.partition(f"/{client.namespace}/")
            if domain in GRANT_DOMAINS and domain not in _HANDLED_DOMAINS:
                yield f"it holds or awaits {name} of {domain}"
