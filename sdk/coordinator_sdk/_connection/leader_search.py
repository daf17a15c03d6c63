"""Find a member that has a leader, while the current one has none.

A member without a leader still answers `serializable` reads, so the client stays with it. Meanwhile
it polls the other endpoints, and moves to the first that has a leader.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..errors import NoLeader
from ..reaching import connect
from .connect_timeouts import ATTEMPT_SECONDS_MAX

if TYPE_CHECKING:
    from collections.abc import Callable

    from .endpoints import Endpoint, RetryPolicy, Rotation
    from .events import Journal
    from .standby import Standby
    from .tls import Trust

ANSWER_SECONDS_MAX = 1.0
"""How long a round waits for the endpoints' answers; a later answer counts in the next round."""

PATIENCE_SECONDS = 5.0
"""How long a cluster may lack a leader before the calls of new clients fail at once."""
ELECTION_SECONDS = 0.5
"""How long the current member gets to find a leader before others are asked."""
STANDBY_ONLY_SECONDS = 2.0
"""How long a client with a standby asks only that; a fleet's handshakes would delay an election."""
NO_LEADER = "has no leader"
_SILENT = "does not answer"
_READY_REQUEST = b"GET /readyz HTTP/1.1\r\nHost: %b\r\nConnection: close\r\n\r\n"


@dataclass(frozen=True, slots=True)
class Leaderless:
    """Describes a cluster in which no member that the client reaches has a leader.

    Attributes:
        seconds: How long the current member has had none; its answers may be this stale.
        members: The last answer of each endpoint, by URL.
    """

    seconds: float
    members: Mapping[str, str] = field(default_factory=dict)


class LeaderSearch:
    """Tracks how long the current member has had no leader, and looks for one that has.

    Args:
        rotation: The endpoints.
        standby: The client's second connection.
        trust: The TLS settings.
        policy: Its ``patience`` decides when calls fail early.
        pause: Returns the seconds to wait after a round.
        go_to: Connects to another endpoint.
        journal: Receives the ``leaderless`` and ``leader_found`` events.

    Attributes:
        since: When the current member last had a leader; 0 while it has one.
        rounds: How many rounds have found no leader.
    """

    def __init__(
        self,
        rotation: Rotation,
        standby: Standby,
        trust: Trust,
        policy: RetryPolicy,
        pause: Callable[[int], float],
        go_to: Callable[[Endpoint], None],
        journal: Journal,
    ) -> None:
        self.since = 0.0
        self._rotation = rotation
        self._standby = standby
        self._trust = trust
        self._policy = policy
        self._pause = pause
        self._go_to = go_to
        self._journal = journal
        self._others: dict[str, str] = {}
        self.rounds = 0
        self._has_seen_leader = False
        self._task: asyncio.Task[None] | None = None
        self._probes: dict[Endpoint, asyncio.Task[str]] = {}

    def begin(self, leaderless_ms: int, at: float) -> None:
        """Record that the current member has no leader, and start the search."""
        self.since = at - leaderless_ms / 1000
        if self._task is None:
            search = self._search(max(0.0, ELECTION_SECONDS - leaderless_ms / 1000))
            self._task = asyncio.get_running_loop().create_task(search, name="find-leader")

    def pause(self) -> None:
        """Stop searching: the connection is gone, and every endpoint will be tried anyway."""
        self.since = 0.0
        if self._task is not None:
            self._task.cancel()
            self._task = None
        while self._probes:
            self._probes.popitem()[1].cancel()

    def end(self) -> None:
        """Stop searching: the current member has a leader."""
        self._has_seen_leader = True
        self.pause()
        if self.rounds:
            url = self._rotation.current().url
            self._journal.report(
                "leader_found",
                f"{url} has a leader again: resuming watches and writes",
                endpoint=url,
            )
        self.rounds = 0
        self._others = {}

    def state(self, at: float) -> Leaderless | None:
        """Return the state of the search; None if there is a leader."""
        if not self.since:
            return None
        members = {self._rotation.current().url: NO_LEADER, **self._others}
        return Leaderless(max(0.0, at - self.since), members)

    def give_up_error(self, at: float) -> NoLeader | None:
        """Return the error for calls that should stop waiting; None while they should wait."""
        state, patience = self.state(at), self._policy.patience
        if patience is None:
            patience = float("inf") if self._has_seen_leader else PATIENCE_SECONDS
        if state is None or not self.rounds or state.seconds < patience:
            return None
        return self.no_leader_error(at)

    def no_leader_error(self, at: float) -> NoLeader | None:
        """Return an error that lists each endpoint's answer; None if there is a leader."""
        state = self.state(at)
        if state is None:
            return None
        return NoLeader(
            f"the cluster has had no leader for {state.seconds:.0f} s: {_listed(state.members)}. "
            "Reads with serializable=True are still answered",
            leaderless_ms=round(state.seconds * 1000),
            members=dict(state.members),
        )

    async def _search(self, delay: float) -> None:
        """Ask the other endpoints, round after round, until one has a leader."""
        await asyncio.sleep(delay)
        if (standby := await self._wait_for_standby()) is not None:
            self._task = None
            self._go_to(standby)
            return
        while True:
            current = self._rotation.current()
            others = [endpoint for endpoint in self._rotation.all if endpoint.url != current.url]
            problems = await asyncio.gather(*map(self._ask, others))
            if "" in problems:  # One of them has a leader.
                self._task = None
                self._go_to(others[problems.index("")])
                return
            self._others = {
                endpoint.url: problem for endpoint, problem in zip(others, problems, strict=True)
            }
            self.rounds += 1
            if self.rounds == 1:
                members = {current.url: NO_LEADER, **self._others}
                self._journal.report(
                    "leaderless",
                    f"no leader: {_listed(members)}. Watches and writes are paused; reads with "
                    "serializable=True are still answered",
                    members=members,
                )
            await asyncio.sleep(self._pause(self.rounds))

    async def _wait_for_standby(self) -> Endpoint | None:
        """Return the standby's endpoint once it has a leader; None if that takes too long."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STANDBY_ONLY_SECONDS):
                while self._standby.endpoint is not None:
                    if await self._standby.has_leader():
                        return self._standby.endpoint
                    await asyncio.sleep(ELECTION_SECONDS)
        return None

    async def _ask(self, endpoint: Endpoint) -> str:
        """Return an endpoint's answer for this round, without a second probe beside a slow one."""
        if endpoint not in self._probes:
            self._probes[endpoint] = asyncio.create_task(self._probe(endpoint))
        probe = self._probes[endpoint]
        await asyncio.wait([probe], timeout=ANSWER_SECONDS_MAX)
        if not probe.done():
            return _SILENT
        self._probes.pop(endpoint, None)
        return probe.result()

    async def _probe(self, endpoint: Endpoint) -> str:
        """Ask an endpoint whether it has a leader; return what is wrong, or an empty string."""
        writer: asyncio.StreamWriter | None = None
        try:
            async with asyncio.timeout(ANSWER_SECONDS_MAX):
                context = self._trust.context(endpoint)
                connection = await connect(endpoint.host, endpoint.port)
            async with asyncio.timeout(ATTEMPT_SECONDS_MAX):
                reader, writer = await asyncio.open_connection(
                    sock=connection,
                    ssl=context,
                    server_hostname=self._trust.name(endpoint) if context else None,
                )
                writer.write(_READY_REQUEST % endpoint.authority.encode())
                status = (await reader.readline()).split()
        except TimeoutError:
            return _SILENT
        except ConnectionRefusedError:
            return "refuses connections"
        except (OSError, ValueError) as error:
            return f"does not answer ({error})"
        finally:
            if writer is not None:
                with contextlib.suppress(OSError):
                    writer.transport.abort()
        return "" if status[1:2] == [b"200"] else NO_LEADER


def _listed(members: Mapping[str, str]) -> str:
    return "; ".join(f"{url} {answer}" for url, answer in members.items())
