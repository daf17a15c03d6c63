"""Traefik: what etcd holds is what it routes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import httpx

from tests.compat.applications.application import Application
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster
from tests.support.waiting import poll

URL = "http://127.0.0.1:8000/"
ROUTER = "traefik/http/routers/site"
SERVERS = "traefik/http/services/site/loadbalancer/servers/0/url"


@contextlib.asynccontextmanager
async def page(text: str, port: int) -> AsyncIterator[str]:
    """Serve a text to every request; gives its URL."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            head = f"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {len(text)}\r\n\r\n"
            writer.write((head + text).encode())
        writer.close()

    async with await asyncio.start_server(answer, "127.0.0.1", port):
        yield f"http://127.0.0.1:{port}"


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Write routes, change and delete them, also after its member was killed."""
    checks = Checks()
    async with (
        page("one", 8001) as one,
        page("two", 8002) as two,
        httpx.AsyncClient(trust_env=False) as http,
    ):

        async def shows(status: int, text: str) -> bool:
            with contextlib.suppress(httpx.HTTPError):
                answer = await http.get(URL)
                return answer.status_code == status and answer.text.strip().startswith(text)
            return False

        await members.put(f"{ROUTER}/rule", "PathPrefix(`/`)")
        await members.put(f"{ROUTER}/service", "site")
        await members.put(SERVERS, one)
        with (folder / "traefik.log").open("wb") as log:
            process = await asyncio.create_subprocess_exec(
                installed / TRAEFIK.program,
                "--entrypoints.web.address=127.0.0.1:8000",
                f"--providers.etcd.endpoints={','.join(members.endpoints)}",
                *("--global.checknewversion=false", "--global.sendanonymoususage=false"),
                stdout=log,
                stderr=log,
                cwd=folder,
            )
        try:
            async with checks.check("what is there is routed"):
                await poll(lambda: shows(200, "one"))
            async with checks.check("another server is followed"):
                await members.put(SERVERS, two)
                await poll(lambda: shows(200, "two"))
            async with checks.check("a route that is deleted ends"):
                await members.delete(f"{ROUTER}/")
                await poll(lambda: shows(404, "404"))
            async with checks.check("changes are followed after its member was killed"):
                await members.kill(0)
                await members.restart(0)
                await members.put(SERVERS, one)
                await members.put(f"{ROUTER}/rule", "PathPrefix(`/`)")
                await members.put(f"{ROUTER}/service", "site")
                await poll(lambda: shows(200, "one"))
        finally:
            process.kill()
            await process.wait()
    return checks


TRAEFIK = Application("Traefik", "The etcd provider", "traefik/bin/traefik", ("version",), run)
