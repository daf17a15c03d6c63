"""Instances that a cluster probes while its members stop and start."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from coordinator_sdk import Client, Instance
from coordinator_sdk._base.arguments import to_seconds
from coordinator_sdk.probes import Http
from tests.support.listeners import listening
from tests.support.processes import leader_of, running, start

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]


async def test_the_next_leader_continues_the_probes(tmp_path: Path) -> None:
    """The next leader continues the probes; without a leader no status changes."""
    status = [b"200 OK"]

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 %s\r\ncontent-length: 0\r\n\r\n" % status[0])

    async def until_status(wanted: str) -> None:
        async for instances in watch:
            if [one.status for one in instances] == [wanted]:
                return

    async def stored() -> list[Instance]:
        return await client.services.discover("legacy", statuses=["*"], serializable=True)

    async with (
        listening(serve) as port,
        running(tmp_path, options=("--probe-networks", "127.0.0.0/8")) as cluster,
        Client(cluster.url) as client,
    ):
        probe = Http("/", every=1, failures=2)
        place = client.services.register("legacy", address="127.0.0.1", port=port, probe=probe)
        async with place, client.services.watch("legacy", statuses=["*"]) as watch:
            await until_status("passing")
            first = await leader_of(cluster)
            first.kill()
            status[0] = b"503 X"
            await until_status("critical")
            second = await leader_of(cluster)
            second.kill()
            status[0] = b"200 OK"
            # With a leader it would have been noticed by then.
            while client.age < 3 * to_seconds(probe.every, "every"):
                assert [one.status for one in await stored()] == ["critical"]
            await start(first)
            await until_status("passing")
