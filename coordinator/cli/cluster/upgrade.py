"""The ``upgrade`` command: have the members restarted with a new release, one after the other."""

from __future__ import annotations

import asyncio
import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from coordinator import __version__
from coordinator.cli import output
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.values import seconds
from coordinator_sdk.errors import CoordinatorError

if TYPE_CHECKING:
    from coordinator.cli.command import Context, Nouns
    from coordinator_sdk.protocol.cluster import ClusterStatusResult, MemberInfo

LOOK_SECONDS = 0.25
UPTIME_SLACK_MS = 500
"""How far the uptime that a member tells may be off without a restart."""
LAG_ENTRIES = 100
"""A member that is further behind has not caught up."""
SILENT_SECONDS = 15.0
"""How long a member may be silent before the command gives up."""
AGAIN = "run the same command again then: it goes on with the members that are left"


def add(nouns: Nouns) -> None:
    """Add the command."""
    summary = "have the members restarted with a new release, one after the other"
    parser = nouns.command("upgrade", upgrade, "", summary)
    add_flag = parser.add_argument
    add_flag(
        "--restart",
        default="",
        metavar="COMMAND",
        help="restarts a member; the shell has $MEMBER, $HOST and $URL. You are asked to without",
    )
    add_flag(
        "--to",
        default=__version__,
        metavar="VERSION",
        help=f"the release; members that run it are left alone. That of coordctl: {__version__}",
    )
    add_flag("--all", action="store_true", help="restart those, too: for new settings")
    add_flag("--within", type=seconds, default=600.0, help="how long each may take; 10m")
    parser.epilog = (
        "Install the new release on each machine before, or in the command: --restart "
        "'ssh $HOST sudo systemctl restart coordinator'. Leadership is moved away from a member "
        "first. The command waits until it serves and has caught up, and stops at the first one "
        "that does not."
    )


async def upgrade(context: Context) -> None:
    """Upgrade all members that do not run the release yet."""
    context.arguments(0, 0, "upgrade takes no argument")
    if context.flags.within <= 0:
        raise UsageError("--within: must be positive")
    async with context.client() as client:
        members = await client.cluster.members()
    rolling = _Upgrade(context, members)
    standings = await rolling.require_health()
    target = context.flags.to
    left = [
        member
        for member in members
        if context.flags.all or standings[member.member].version != target
    ]
    has_votes = all(standing.engine == "raft" for standing in standings.values())
    if has_votes and len([each for each in members if not each.is_learner]) < 3 and left:
        output.tell("fewer than three voters: while one restarts, requests wait")
    # Learners first, and the leader last: then leadership moves once.
    leader = next(iter(standings.values())).leader
    left.sort(key=lambda member: (member.member == leader, not member.is_learner, member.name))
    for member in left:
        await rolling.restart(member)
    standings = await rolling.require_health()
    versions = {members_name(member): standings[member.member].version for member in members}
    formats = {standing.format for standing in standings.values()}
    output.answer(
        context,
        {"restarted": [members_name(member) for member in left], "versions": versions},
        f"all {len(members)} members run {', '.join(sorted(set(versions.values())))}, "
        f"format {min(formats)}; {len(left)} were restarted",
    )


def members_name(member: MemberInfo) -> str:
    """Give the name of a member for people."""
    return output.clean(member.name) or f"{member.member:x}"


def _unrest(standings: dict[int, ClusterStatusResult]) -> str:
    """Say what is wrong with members that answer; empty if nothing is.

    Raises:
        CommandError: One has an alarm, which does not pass by waiting.
    """
    newest = max(standing.commit_index for standing in standings.values())
    if len({standing.leader for standing in standings.values()} | {0}) != 2:
        return "the members do not agree on a leader"
    for standing in standings.values():
        name = output.clean(standing.name)
        if standing.alarms:
            raise CommandError(
                f"{name} has the alarm {', '.join(standing.alarms)}: `coordctl doctor` tells what "
                f"to do; {AGAIN}"
            )
        if standing.applied_index < newest - LAG_ENTRIES:
            return f"{name} has not caught up"
    return ""


class _Upgrade:
    """Restarts members one after the other.

    Args:
        context: The invocation.
        members: All members.
    """

    def __init__(self, context: Context, members: list[MemberInfo]) -> None:
        self._context = context
        self._members = members

    def _say(self, line: str) -> None:
        (output.tell if self._context.is_json else output.say)(line)

    async def _status(self, member: MemberInfo) -> ClusterStatusResult | None:
        """Ask a member how it stands; None if it does not answer."""
        if not member.client_urls:
            return None
        with suppress(CoordinatorError):
            async with self._context.client(member.client_urls[0]) as client:
                return await client.cluster.status()
        return None

    async def _standings(self) -> dict[int, ClusterStatusResult | None]:
        answers = await asyncio.gather(*map(self._status, self._members))
        return {
            member.member: answer for member, answer in zip(self._members, answers, strict=True)
        }

    async def require_health(self) -> dict[int, ClusterStatusResult]:
        """Wait until all members serve, agree on a leader and have caught up.

        Raises:
            CommandError: They do not, with what is wrong.
        """
        begun = time.monotonic()
        while True:
            standings = await self._standings()
            there = {id: standing for id, standing in standings.items() if standing is not None}
            silent = [member for member in self._members if member.member not in there]
            reason = f"{members_name(silent[0])} does not answer" if silent else _unrest(there)
            if not reason:
                return there
            # Members catch up by themselves; one that is silent for long has ended.
            patience = SILENT_SECONDS if silent else self._context.flags.within
            if time.monotonic() >= begun + patience:
                raise CommandError(
                    f"{reason}: no member is restarted while another one is not well. "
                    f"`coordctl doctor` tells what to do; {AGAIN}"
                )
            await asyncio.sleep(LOOK_SECONDS)

    async def restart(self, member: MemberInfo) -> None:
        """Have a member restarted, and wait until it serves again.

        Raises:
            CommandError: It does not in time, or not with the new release.
        """
        name, flags = members_name(member), self._context.flags
        standings = await self.require_health()
        before = standings[member.member]
        leads = before.engine == "raft" and before.leader == member.member
        if leads and len(self._members) > 1:
            await self._move_leadership(member, standings)
        asked_at = time.monotonic()
        if flags.restart:
            self._say(f"{name} ({before.version}): restarting")
            await self._run(member)
        else:
            self._say(f"{name} ({before.version}): restart it now with {flags.to}; waiting")
        deadline = asked_at + flags.within
        while True:
            standing = await self._status(member)
            passed_ms = (time.monotonic() - asked_at) * 1000
            if standing is not None and (
                standing.uptime_ms < before.uptime_ms + passed_ms - UPTIME_SLACK_MS
            ):
                break
            if time.monotonic() >= deadline:
                raise CommandError(self._late(name, standing is not None))
            await asyncio.sleep(LOOK_SECONDS)
        if standing.version != flags.to:
            raise CommandError(
                f"{name} came back with {standing.version} and not {flags.to}: install that on its "
                f"machine (--to names another release); {AGAIN}"
            )
        await self.require_health()
        self._say(f"{name} serves with {standing.version}")

    def _late(self, name: str, answers: bool) -> str:
        within = output.span(self._context.flags.within)
        if answers:
            return f"{name} was not restarted within {within}; {AGAIN}"
        return (
            f"{name} is not back after {within}, and the others go on without it: its log tells "
            f"why. Mend it, or start the former release on it again; {AGAIN}"
        )

    async def _move_leadership(
        self, member: MemberInfo, standings: dict[int, ClusterStatusResult]
    ) -> None:
        """Have another voter lead, one of the new release if there is any."""
        to = self._context.flags.to
        voters = [other for other in self._members if not other.is_learner and other is not member]
        if not voters:
            return
        successor = max(voters, key=lambda voter: standings[voter.member].version == to)
        self._say(f"{members_name(member)} leads: {members_name(successor)} takes over")
        deadline = time.monotonic() + self._context.flags.within
        while True:
            try:
                async with self._context.client() as client:
                    await client.cluster.move_leader(successor.member)
                return
            except CoordinatorError as error:
                if time.monotonic() >= deadline:
                    raise CommandError(f"leadership could not be moved: {error}; {AGAIN}") from None
                await asyncio.sleep(LOOK_SECONDS)

    async def _run(self, member: MemberInfo) -> None:
        """Run the command that restarts a member.

        Raises:
            CommandError: It failed, or takes too long.
        """
        url = member.client_urls[0]
        facts = {"MEMBER": member.name, "URL": url, "HOST": urlsplit(url).hostname or ""}
        process = await asyncio.create_subprocess_shell(
            self._context.flags.restart, env={**os.environ, **facts}
        )
        name = members_name(member)
        try:
            status = await asyncio.wait_for(process.wait(), self._context.flags.within)
        except TimeoutError:
            raise CommandError(
                f"the command for {name} has not ended within "
                f"{output.span(self._context.flags.within)}; {AGAIN}"
            ) from None
        finally:
            if process.returncode is None:
                process.terminate()
        if status:
            raise CommandError(
                f"the command for {name} ended with {status}; no other member was restarted. "
                f"Mend it; {AGAIN}"
            )
