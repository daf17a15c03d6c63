"""A member with a low open-file limit, and far more clients than that allows."""

from __future__ import annotations

import asyncio
import contextlib
import resource
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from coordinator_sdk import Client, CoordinatorError, Password
from coordinator_sdk.testing import CoordinatorProcess
from coordinator_sdk.testing._ports import free_port

FILES = 256
CROWD = 1000
HALF = b"GET / HTTP/1.1\r\nhost: loc"
LIMITED = """
import resource, runpy, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[1]),) * 2)
sys.argv = ["coordinator", *sys.argv[2:]]
runpy.run_module("coordinator", run_name="__main__")
"""


@pytest.mark.slow
async def test_root_can_connect_when_idle_connections_use_up_files(tmp_path: Path) -> None:
    """With all but a few file descriptors taken by connections that send nothing or half a request,
    root connects and works, an existing client keeps working, and the member stays up."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < CROWD + FILES:
        pytest.skip(f"this process may have {hard} open files, the test takes {CROWD + FILES}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, CROWD + FILES), hard))
    member = CoordinatorProcess(tmp_path / "data")
    member.command = [sys.executable, "-c", LIMITED, str(FILES), "serve"]
    root = Password("root", "correct horse battery staple")
    try:
        with member:
            async with Client(member.url) as first:
                await first.auth.init(root.password)
            async with Client(member.url, auth=root) as before:
                await before.kv.put("a", "1")
                async with crowd(member.port):
                    await before.kv.put("a", "2")
                    for _ in range(3):
                        async with Client(member.url, auth=root) as late:
                            found = await late.kv.get("a")
                            assert found is not None
                            assert found.value == b"2"
                    with pytest.raises(CoordinatorError):
                        await Client(member.url, connect_timeout=1).connect()
            assert member.is_running
    except BaseException as error:
        error.add_note(member.output())
        raise
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


@pytest.mark.slow
async def test_stalled_tls_handshakes_cannot_use_up_all_files(tmp_path: Path) -> None:
    """Silent connections to a TLS port take only a part of the file descriptors: meanwhile a client
    is served on the other port, with as many connections as it likes."""
    port = free_port()
    member = CoordinatorProcess(tmp_path / "data")
    member.command = [sys.executable, "-c", LIMITED, str(FILES), "serve"]
    both = f"{member.url},https://127.0.0.1:{port}"
    member.options += ["--listen-client-urls", both, "--auto-tls"]
    with member:
        async with crowd(port, 2 * FILES + 100, says=b""):
            for number in range(5):
                async with Client(member.url) as client:
                    await client.kv.put("a", str(number))
        assert "Too many open files" not in member.output()


@contextlib.asynccontextmanager
async def crowd(port: int, size: int = CROWD, says: bytes = HALF) -> AsyncIterator[None]:
    """Connect so often; every other connection says something, and none of them reads."""
    async with contextlib.AsyncExitStack() as stack:
        for number in range(size):
            _, writer = await asyncio.open_connection("127.0.0.1", port)
            stack.callback(writer.close)
            if number % 2:
                writer.write(says)
        yield
