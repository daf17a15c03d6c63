"""With authentication, key permissions decide what a v2 client may do."""

from __future__ import annotations

import ssl
from pathlib import Path
from unittest.mock import patch

import pytest

from coordinator.api.admission.untrusted import ANY_REQUEST_BYTES
from coordinator.compat.etcd_v2 import forms
from tests.compat.etcd_v2.client import Keys, next_change
from tests.support.certificates import Authority
from tests.support.member import few, running
from tests.support.users import PASSWORD, guarded, later

pytestmark = [pytest.mark.medium, pytest.mark.own_authentication, pytest.mark.timeout(120)]
RANGE = {"key": "/_v2/teams/a/", "range_end": "/_v2/teams/a0"}


@pytest.mark.threat("unauthenticated-access")
@pytest.mark.threat("access-beyond-a-users-roles")
async def test_a_user_is_confined_to_its_directory(tmp_path: Path) -> None:
    """It needs no permission on the parent, and learns nothing from failed comparisons."""
    async with guarded(tmp_path, enable_v2=True) as server:
        await server.add_user("a", {"key": {"access": "readwrite", **RANGE}})
        url = server.member.url
        async with Keys(url, auth=("root", PASSWORD)) as root:
            await root.write("/teams/ab", value="secret")
        logins = server.member.serving.authenticator.logins
        before = logins["ok"]
        async with Keys(url, auth=("a", PASSWORD)) as keys:
            await keys.write("/teams/a/k", ttl=500)
            await keys.write("/teams/a/k", ttl=500, refresh=True)
            await keys.write("/teams/a", ttl=100, prevExist=True)
            assert (await keys.ask("POST", "/teams/a"))["action"] == "create"
            assert len(await keys.names("/teams/a")) == 2
            assert (await keys.ask("DELETE", "/teams/a", recursive=True))["action"] == "delete"
            for path in ("/", "/teams", "/teams/ab", "/missing"):
                assert (await keys.ask("GET", path, wait=True))["errorCode"] == 110
                for method in ("GET", "PUT", "POST", "DELETE"):
                    assert (await keys.ask(method, path, prevValue="x"))["errorCode"] == 110
            assert logins["ok"] == before + 1
            for auth in (None, ("a", "wrong")):
                assert (await keys.get("/teams/a", auth=auth)).status_code == 401


@pytest.mark.threat("use-of-revoked-access")
async def test_a_wait_ends_with_its_user(tmp_path: Path) -> None:
    """A reader can wait but not write, and loses its open connections' access when deleted."""
    async with guarded(tmp_path, enable_v2=True) as server:
        await server.add_user("a", {"key": {"access": "read", **RANGE}})
        async with (
            Keys(server.member.url, headers={"authorization": server.root}) as root,
            Keys(server.member.url, auth=("a", PASSWORD)) as keys,
            keys.events("/teams/a", recursive=True) as events,
        ):
            assert (await keys.put("/teams/a/own")).status_code == 401
            await root.write("/teams/a/k")
            assert await next_change(events) == ("set", "/teams/a/k")
            assert (await server.request("DELETE", "/v1/users/a")).status == 200
            assert await anext(events, None) is None
            assert (await keys.get("/teams/a")).status_code == 401


async def test_a_certificate_identifies_its_user(tmp_path: Path) -> None:
    """The certificate's user has its own permissions."""
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.issue("server")
    async with guarded(
        tmp_path / "data",
        enable_v2=True,
        listen_client_urls=("http://127.0.0.1:0", "https://127.0.0.1:0"),
        cert_file=certificate,
        key_file=key,
        trusted_ca_file=authority.file,
        client_cert_auth=True,
    ) as server:
        await server.add_user("a", {"key": {"access": "read", **RANGE}})
        context = ssl.create_default_context(cafile=authority.file)
        context.load_cert_chain(*authority.issue("a"))
        async with Keys(f"https://127.0.0.1:{server.member.ports[1]}", verify=context) as keys:
            assert (await keys.ask("GET", "/teams/a"))["errorCode"] == 100
            assert (await keys.ask("GET", "/teams/b"))["errorCode"] == 110


@pytest.mark.threat("access-beyond-a-users-roles")
async def test_a_directorys_own_key_gives_no_access_to_its_contents(tmp_path: Path) -> None:
    async with guarded(tmp_path, enable_v2=True) as server, Keys(server.member.url) as keys:
        await server.add_user("a", {"key": {"access": "readwrite", "key": RANGE["key"]}})
        assert (await keys.put("/teams/a/k", auth=("root", PASSWORD))).status_code == 201
        for method in ("GET", "DELETE"):
            assert (await keys.request(method, "/teams/a", auth=("a", PASSWORD))).status_code == 401


@pytest.mark.threat("access-beyond-a-users-roles")
async def test_a_comparison_needs_read_access(tmp_path: Path) -> None:
    """The error of a failed comparison quotes the stored value."""
    async with guarded(tmp_path, enable_v2=True) as server:
        await server.add_user("a", {"key": {"access": "write", **RANGE}})
        async with Keys(server.member.url, auth=("root", PASSWORD)) as root:
            await root.write("/teams/a/k", value="secret")
        async with Keys(server.member.url, auth=("a", PASSWORD)) as keys:
            assert (await keys.ask("PUT", "/teams/a/k", prevValue="x"))["errorCode"] == 110


@pytest.mark.threat("use-of-revoked-access")
async def test_an_open_connection_follows_password_changes(tmp_path: Path) -> None:
    """The cached login neither keeps an old password valid, nor shuts out a restored one."""
    async with (
        guarded(tmp_path, enable_v2=True) as server,
        Keys(server.member.url, auth=("a", PASSWORD)) as keys,
    ):
        await server.add_user("a", {"key": {"access": "readwrite", **RANGE}})
        assert (await keys.put("/teams/a/k", auth=("root", PASSWORD))).status_code == 201
        await keys.write("/teams/a/k")
        for password, status in ((PASSWORD + "!", 401), (PASSWORD, 200)):
            changed = await server.request("PUT", "/v1/users/a/password", {"password": password})
            assert changed.status == 200
            assert (await keys.get("/teams/a/k")).status_code == status
            assert (await keys.put("/teams/a/k")).status_code == status


@pytest.mark.threat("use-of-revoked-access")
async def test_a_wait_ends_with_its_token(tmp_path: Path) -> None:
    async with (
        guarded(tmp_path, enable_v2=True) as server,
        Keys(server.member.url, headers={"authorization": server.root}) as keys,
        keys.events("/k") as events,
    ):
        (stream,) = server.member.serving.connections()
        later(server.member, 2 * 3_600_000)
        list(stream.reauthorize())
        assert (await keys.put("/k", auth=("root", PASSWORD))).status_code == 201
        assert await anext(events, None) is None


@pytest.mark.threat("resource-exhaustion-by-one-user")
async def test_v2_connections_count_toward_their_users_limit(tmp_path: Path) -> None:
    async with (
        guarded(tmp_path, enable_v2=True, limits=few(connections_per_user=1)) as server,
        Keys(server.member.url, auth=("a", PASSWORD)) as first,
        Keys(server.member.url, auth=("a", PASSWORD)) as second,
    ):
        await server.add_user("a", {"key": {"access": "read", **RANGE}})
        async with first.events("/teams/a"):
            assert (await second.get("/teams/a")).status_code == 429


@pytest.mark.threat("resource-exhaustion-without-a-login")
async def test_an_anonymous_form_is_neither_parsed_if_large_nor_logged(tmp_path: Path) -> None:
    async with guarded(tmp_path, enable_v2=True) as server, Keys(server.member.url) as keys:
        index = await server.member.quiet_index()
        with patch.object(forms, "parse", wraps=forms.parse) as parse:
            assert (await keys.ask("PUT", "/k", value="x" * ANY_REQUEST_BYTES))["errorCode"] == 110
            assert parse.call_count == 0
            assert (await keys.ask("PUT", "/k", value="x", ttl=100))["errorCode"] == 110
            assert parse.call_count == 1
        assert await server.member.quiet_index() == index


@pytest.mark.threat("unauthenticated-access")
async def test_require_auth_covers_v2(tmp_path: Path) -> None:
    """Until authentication is on, nobody is served."""
    async with (
        running(tmp_path, enable_v2=True, require_auth=True) as member,
        Keys(member.url) as keys,
    ):
        for auth in (None, ("root", PASSWORD)):
            assert (await keys.get("/k", auth=auth)).status_code == 401
            assert (await keys.put("/k", auth=auth)).status_code == 401
