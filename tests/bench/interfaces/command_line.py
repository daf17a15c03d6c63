"""``coordctl``, with a new process, connection and login for each operation."""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path
from subprocess import PIPE
from typing import Any, Final

from tests.bench.interfaces.interface import Interface, tag_of
from tests.bench.interfaces.json_clients import LINE_BYTES_MAX
from tests.bench.meter import children_seconds, cpu_seconds_of
from tests.leaks.front_ends import params_of
from tests.support import production

COMMANDS: Final = {
    "services.discover": "service show {service}",
    "services.list": "service ls",
    "locks.get": "lock show {name}",
    "locks.list": "lock ls",
    "elections.get": "election show {name}",
    "elections.list": "election ls",
    "topics.publish": "topic publish {topic}",
    "topics.signal": "topic signal {topic} x",
    "topics.last": "topic last >",
    "topics.list": "topic ls",
    "topics.rules": "topic rules",
    "topics.planned": "topic planned",
    "consumers.get": "consumer show {name}",
    "consumers.list": "consumer ls",
    "consumers.in_flight": "consumer in-flight {name}",
    "consumers.dead": "consumer dead {name}",
    "kv.put": "put {key}",
    "kv.range": "get {key} --prefix",
    "leases.list": "lease list",
    "sessions.list": "session ls",
    "semaphores.list": "semaphore ls",
    "limits.list": "limit ls",
    "groups.list": "group ls",
    "latches.list": "latch ls",
    "jobs.list": "job ls",
    "schedules.list": "schedule ls",
    "namespaces.list": "namespace ls",
    "quotas.usage": "quota ls",
    "users.list": "user list",
    "roles.list": "role list",
    "auth.whoami": "auth whoami",
    "cluster.members": "member list",
    "cluster.status": "endpoint status",
    "alarms.list": "alarm list",
}
"""The command of each operation. It runs before the cycle's own request, so it must leave that
one possible. A value or payload goes to its standard input."""
STREAM_COMMANDS: Final = {
    "topics.subscribe": "topic subscribe {pattern} --start earliest",
    "watch.create": "watch {key} --rev {start_revision}",
}


class Coordctl(Interface):
    """The command line. Its answers are text, so a cycle must repeat each request for a result."""

    name = "coordctl"
    readers_max = 1

    async def connect(self, count: int) -> None:
        self._follower: asyncio.subprocess.Process | None = None
        self.stack.push_async_callback(self.close_streams)

    def obstacle(self, tag: str) -> str:
        return "" if tag in COMMANDS else "`COMMANDS` has no command that can be repeated for it."

    def encode(self, request: Any) -> Any:
        words = (COMMANDS | STREAM_COMMANDS)[tag_of(request)].split()
        content = getattr(request, "value", b"") or getattr(request, "payload", b"")
        return [word.format(**params_of(request)) for word in words], content

    async def _start(self, words: list[str]) -> asyncio.subprocess.Process:
        settings = {
            "COORDINATOR_CACERT": production.certificate("ca"),
            "COORDINATOR_TOKEN": self.target.token,
        }
        return await asyncio.create_subprocess_exec(
            Path(sys.executable).with_name("coordctl"),
            f"--endpoints={self.target.url}",
            *words,
            stdin=PIPE,
            stdout=PIPE,
            env={"PATH": os.environ["PATH"], **settings},
            limit=LINE_BYTES_MAX,
        )

    async def call(self, encoded: Any) -> Any:
        words, content = encoded
        process = await self._start(words)
        await process.communicate(content)
        assert process.returncode == 0, f"coordctl {' '.join(words)} has failed"

    async def open(self, encoded: Any) -> None:
        self._follower = await self._start(encoded[0])

    async def receive(self, marker: str) -> None:
        assert self._follower is not None
        assert self._follower.stdout is not None
        while marker.encode() not in await self._follower.stdout.readuntil():
            pass

    async def close_streams(self) -> None:
        if (follower := self._follower) is not None:
            self._follower = None
            follower.kill()
            await follower.wait()

    def client_seconds(self) -> float:
        return children_seconds() if self._follower is None else cpu_seconds_of(self._follower.pid)
