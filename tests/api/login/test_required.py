"""A member that requires authentication trusts no address, so a local proxy admits nobody."""

from __future__ import annotations

import asyncio
import glob
import sys
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login import authentication
from coordinator.config import resolve
from coordinator.config.rules import is_behind_proxy
from coordinator_sdk.protocol.auth import AuthDisable, Login
from tests.support.member import Running, running
from tests.support.users import COST, PASSWORD, Guarded, guarded
from tests.support.waiting import until

pytestmark = [pytest.mark.medium, pytest.mark.threat("unauthenticated-access")]


async def coordctl(member: Running, *arguments: str) -> int:
    """Run a command with the password on its standard input; return its exit status."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "coordinator.cli.coordctl", "--endpoints", member.url, *arguments),
        stdin=asyncio.subprocess.PIPE,
    )
    await process.communicate(f"{PASSWORD}\n".encode())
    return await process.wait()


async def init(member: Running) -> int:
    return await coordctl(member, "auth", "init", "--interactive=false")


@pytest.mark.parametrize(
    "settings",
    [
        {"require_auth": True},
        {"allowed_hosts": ("db.example",)},
        {"advertise_client_urls": ("https://db.example:443",)},
    ],
    ids=lambda settings: next(iter(settings)),
)
async def test_only_probes_are_served(tmp_path: Path, settings: dict[str, Any]) -> None:
    async with running(tmp_path, **settings) as member:
        for method, target, body in (
            ("GET", "/v1/kv/a", b""),
            ("GET", "/v1/auth/whoami", b""),
            ("GET", "/v1/watch?key=a", b""),
            ("POST", "/v1/auth/init", {"password": PASSWORD}),
            ("POST", "/v3/kv/put", {"key": "YQ=="}),
        ):
            assert (await member.request(method, target, body)).status == 401, target
        with pytest.raises(Exception, match="401"):
            async with member.web_socket():
                pass
        assert (await member.request("POST", "/prestop")).status == 403
        for target in ("/health", "/livez", "/readyz", "/metrics"):
            assert (await member.request("GET", target)).status == 200


@pytest.mark.parametrize(
    "flags",
    [
        {},
        {"allowed-hosts": "localhost", "advertise-client-urls": "http://localhost:8080"},
        {"allowed-hosts": "db.example", "insecure-open": "true"},
    ],
)
def test_a_local_or_explicitly_open_member_needs_no_login(flags: dict[str, str]) -> None:
    assert not is_behind_proxy(resolve(flags, {}))


@pytest.mark.slow
async def test_auth_init_goes_through_the_data_directory(tmp_path: Path) -> None:
    """That also works again after authentication was turned off, which ends all connections."""
    async with running(tmp_path, require_auth=True, password_cost=COST) as member:
        assert await init(member) == 0
        assert member.node.machine.auth.users["root"].password_hash.split("$")[1] == str(COST)
        async with member.web_socket(greet=False) as socket:
            await socket.call(Login("root", PASSWORD))
            await socket.greet()
            assert await socket.call(AuthDisable()) is None
            await until(lambda: not member.serving.websockets)
        assert await init(member) == 0
        assert await Guarded(member, "").token("root")


@pytest.mark.slow
@pytest.mark.parametrize("folder", ["missing", "local"])
async def test_auth_init_through_a_tunnel_changes_no_cluster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, folder: str
) -> None:
    """At the caller's end, the member's path leads nowhere, or to a member of another cluster."""
    async with (
        running(tmp_path / "far", require_auth=True, password_cost=COST) as far,
        running(tmp_path / "local", name="local") as local,
    ):
        details = far.serving.authenticator.local_details("127.0.0.1:1")
        details["data_dir"] = str(tmp_path / folder)
        monkeypatch.setattr(authentication.Authenticator, "local_details", lambda *_: details)
        assert await init(far) != 0
        assert not far.node.machine.auth.enabled
        assert not local.node.machine.auth.enabled


@pytest.mark.slow
async def test_a_stop_is_announced_only_with_access_to_the_data_directory(tmp_path: Path) -> None:
    async with guarded(tmp_path) as server:
        member = server.member
        assert await coordctl(member, "endpoint", "ready", "--wait-for-majority=10s") == 0
        assert not glob.glob(f"{member.node.config.data_dir}/prestop.*")
        for query in ("", "?proof=0123", "?proof=/../state.db"):
            assert (await member.request("POST", f"/prestop{query}")).status == 403
