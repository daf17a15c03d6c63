"""An application whose client belongs to a former cluster gets no traffic in the new one."""

import asyncio
import contextlib
import socket
import sys

import pytest

from coordinator_sdk import Client, ClusterMismatch
from coordinator_sdk.testing import free_port, running
from coordinator_sdk.web import coordinated
from tests.support.ctl import Ctl
from tests.support.waiting import poll

pytestmark = [pytest.mark.slow, pytest.mark.process]

CHILD = """
import asyncio, sys
from coordinator_sdk import Client
from coordinator_sdk.web import coordinated

async def main(url, port):
    app = coordinated(service="child", port=port, client=lambda: Client(url))
    async with app():
        await app.client.kv.get("a")
        await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port)
        await asyncio.Event().wait()

asyncio.run(main(sys.argv[1], int(sys.argv[2])))
"""


async def statuses(url: str, service: str) -> list[str]:
    async with Client(url) as client:
        return [one.status for one in await client.services.discover(service, statuses=["*"])]


async def becomes(url: str, service: str, status: str) -> None:
    async def has_status() -> bool:
        return await statuses(url, service) == [status]

    await poll(has_status)


async def test_only_applications_that_use_their_client_become_critical() -> None:
    """Schedules and leaders use it without the application's own code."""

    async def work() -> None:
        await asyncio.Event().wait()

    async with contextlib.AsyncExitStack() as stack:
        server = stack.enter_context(running())
        apps = {}
        for name in ("early", "late", "leading", "scheduled"):
            port = stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
            apps[name] = coordinated(
                service=name,
                port=port,
                drain=0,
                client=lambda: Client(server.url),
                leader_only=[work] * (name == "leading"),
            )
            if name == "scheduled":
                apps[name].schedule("@yearly", "work")(work)
            await stack.enter_async_context(apps[name]())
        child_port = str(free_port())
        command = (sys.executable, "-c", CHILD, server.url, child_port)
        ctl = Ctl(server.url)
        stack.callback(ctl.end)
        stack.callback(ctl.start("run", "child", "--port", child_port, "--", *command).interrupt)
        for name in (*apps, "child"):
            await becomes(server.url, name, "passing")
        await apps["early"].client.kv.put("a", "1")

        server.kill()
        server.wipe()
        await asyncio.to_thread(server.start)
        for name in ("early", "leading", "scheduled"):
            await becomes(server.url, name, "critical")
        assert await poll(lambda: statuses(server.url, "late")) == ["passing"]
        with pytest.raises(ClusterMismatch):
            await apps["late"].client.kv.get("a")
        await becomes(server.url, "late", "critical")
        await becomes(server.url, "child", "critical")
