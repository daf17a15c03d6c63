"""A member in the test's event loop whose time the test advances, for tests of findings."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from coordinator.api.login.caller import Caller
from coordinator.testing import EmbeddedMember, _TestEnvironment
from coordinator_sdk.protocol.monitoring import ClusterEvent, ClusterEvents, ClusterFinding
from coordinator_sdk.protocol.monitoring import ClusterFindings as Findings
from coordinator_sdk.protocol.sessions import SessionOpen

NS: Final = "default"
DAY_MS: Final = 86_400_000
LOCAL: Final = "http://127.0.0.1:0"


class Monitored:
    """A member without clients; requests go straight to its dispatcher.

    Attributes:
        user: Who makes the requests.
    """

    def __init__(self, folder: Path) -> None:
        self._options = [f"--data-dir={folder}", f"--listen-client-urls={LOCAL}"]
        self._options += [f"--listen-peer-urls={LOCAL}"]
        self.user = ""

    async def start(self) -> None:
        """Start the member, on the data that it had."""
        self.member = EmbeddedMember(self._options)
        await self.member.start()
        self.node = self.member.node
        app: Any = self.member._server.config.app
        self.monitor = app.state.monitor

    async def restart(self) -> None:
        """Stop the member, and start it again at the same time of day."""
        ahead_ms = self.node._test_environment.ahead_ms
        await self.member.stop()

        class Advanced(_TestEnvironment):
            def __init__(self) -> None:
                super().__init__()
                self.ahead_ms = ahead_ms

        with patch("coordinator.testing._TestEnvironment", Advanced):
            await self.start()

    async def call(self, request: Any, user: str = "") -> Any:
        """Perform an operation, and return its result."""
        user = user or self.user
        caller = Caller(user, "127.0.0.1:1", 0, self.node.machine.auth.revision if user else 0)
        return (await self.member._serving.dispatcher.call(request, caller))[1]

    async def session(self) -> int:
        """Open a session of the process ``worker.py on host-7 (pid 42)``."""
        return int((await self.call(SessionOpen(DAY_MS, 0, "worker.py", "host-7", 42))).session)

    async def wait(self, seconds: int, step: int = 1) -> None:
        """Advance the clock, with a tick after each step."""
        for _ in range(seconds // step):
            await self.node.pass_time(1000 * step, ())

    async def findings(self, user: str = "") -> list[ClusterFinding]:
        """Return the findings about objects; the test itself may count as a flooding client."""
        return [each for each in (await self.call(Findings(), user)).findings if each.domain]

    async def found(self) -> list[tuple[str, str]]:
        """Return the kind and name of each current finding, sorted."""
        return sorted((each.kind, each.name) for each in await self.findings())

    async def events(self, kind: str = "", user: str = "") -> list[ClusterEvent]:
        """Return the events of one kind, or all."""
        events = (await self.call(ClusterEvents(), user)).events
        return [each for each in events if kind in ("", each.kind)]

    async def assert_never_reported(self, *kinds: str) -> None:
        """Check that there is no finding, and that there has been none of these kinds."""
        assert await self.findings() == []
        assert [each.what for each in await self.events() if each.kind in kinds] == []


@asynccontextmanager
async def monitored(folder: Path) -> AsyncIterator[Monitored]:
    """Run a member, and check in the end that none of its background tasks has failed."""
    member = Monitored(folder)
    await member.start()
    try:
        yield member
        assert [str(each) for each in member.node.containment.failures] == []
    finally:
        await member.member.stop()
