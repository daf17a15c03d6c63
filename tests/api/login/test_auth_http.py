"""Users, roles and API keys over HTTP, while authentication is off."""

from __future__ import annotations

from collections.abc import AsyncIterator

import msgspec
import pytest
import pytest_asyncio

from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.cluster import Hello, Ping
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Put, Watch
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member of its own: what is made here is seen by nobody else."""
    async with running(tmp_path_factory.mktemp("users")) as made:
        yield made


async def test_a_role_is_created_changed_and_read(member: Running) -> None:
    """A role is created, granted permissions of both kinds, read, and has them revoked."""
    assert (await member.request("POST", "/v1/roles", {"role": "deploying"})).status == 201
    key = {"access": "readwrite", "key": "app/", "range_end": "app0"}
    domain = {"action": "lock:acquire", "name": "jobs/*"}
    for right in ({"key": key}, {"domain": domain}):
        granted = await member.request("POST", "/v1/roles/deploying/grant", right)
        assert granted.status == 200, granted.body
    role = (await member.request("GET", "/v1/roles/deploying")).json
    assert [one["access"] for one in role["keys"]] == ["readwrite"]
    assert role["domains"] == [{"action": "lock:acquire", "namespace": "*", "name": "jobs/*"}]
    for right in ({"key": key}, {"domain": domain | {"namespace": "*"}}):
        assert (await member.request("POST", "/v1/roles/deploying/revoke", right)).status == 200
    assert (await member.request("GET", "/v1/roles/deploying")).json["keys"] == []
    assert (await member.request("GET", "/v1/roles")).json == {"roles": ["deploying"]}
    assert (await member.request("DELETE", "/v1/roles/deploying")).status == 200
    gone = await member.request("GET", "/v1/roles/deploying")
    assert (gone.status, gone.error["message"]) == (404, auth.ROLE_NOT_FOUND)


@pytest.mark.parametrize(
    ("right", "field"),
    [
        ({}, "key"),
        ({"domain": {"action": "lock:steal"}}, "domain.action"),
        ({"domain": {"action": "lock:read", "name": "a*b"}}, "domain.name"),
        ({"key": {"access": "readwrite", "key": "b", "range_end": "a"}}, "key.range_end"),
    ],
)
async def test_an_invalid_permission_is_rejected(
    member: Running, right: dict[str, object], field: str
):
    """An invalid permission is rejected with the name of the field."""
    await member.request("POST", "/v1/roles", {"role": "wrong"})
    refused = await member.request("POST", "/v1/roles/wrong/grant", right)
    assert (refused.status, refused.error["details"]["field"]) == (400, field)


async def test_a_user_is_created_read_and_deleted(member: Running) -> None:
    """A user is created, granted a role, read, listed and deleted; supplied hashes are rejected."""
    await member.request("POST", "/v1/roles", {"role": "r"})
    created = await member.request("POST", "/v1/users", {"user": "u", "no_password": True})
    assert created.status == 201, created.body
    assert (await member.request("PUT", "/v1/users/u/roles/r")).status == 200
    names = {"certificate_names": ["web-1"]}
    assert (await member.request("PUT", "/v1/users/u/certificates", names)).status == 200
    assert (await member.request("GET", "/v1/users/u")).json == {
        "user": "u",
        "roles": ["r"],
        "no_password": True,
        "certificate_names": ["web-1"],
    }
    brought = await member.request("POST", "/v1/users", {"user": "v", "password_hash": "h"})
    assert (brought.status, brought.error["details"]["field"]) == (400, "password_hash")
    assert (await member.request("GET", "/v1/users")).json == {"users": ["u"]}
    assert (await member.request("DELETE", "/v1/users/u/roles/r")).status == 200
    assert (await member.request("DELETE", "/v1/users/u")).status == 200
    again = await member.request("DELETE", "/v1/users/u")
    assert (again.status, again.error["message"]) == (404, auth.USER_NOT_FOUND)


async def test_authentication_is_off_at_first(member: Running) -> None:
    """Authentication is off until a root user exists to enable it."""
    assert (await member.request("GET", "/v1/auth/status")).json["enabled"] is False
    refused = await member.request("POST", "/v1/auth/enable")
    assert (refused.status, refused.error["message"]) == (409, auth.ROOT_USER_MISSING)
    assert (await member.request("GET", "/v1/auth/whoami")).json["user"] == ""
    assert (await member.request("GET", "/v1/api-keys")).json == {"keys": []}


async def test_enabling_auth_fails_while_no_user_can_log_in(member: Running) -> None:
    """While no user can log in, authentication can't be enabled, and the error says why."""
    body = {"user": "root", "no_password": True}
    assert (await member.request("POST", "/v1/users", body)).status in (200, 201)
    assert (await member.request("POST", "/v1/roles", {"role": "root"})).status in (200, 201)
    granted = await member.request("PUT", "/v1/users/root/roles/root")
    assert granted.status == 200
    refused = await member.request("POST", "/v1/auth/enable")
    assert refused.status == 409
    assert "root has no way to log in" in refused.error["message"]
    assert (await member.request("GET", "/v1/auth/status")).json["enabled"] is False


async def test_blame_names_the_author_of_a_change(member: Running) -> None:
    """Blame over HTTP reports the client address, operation and time of a key's change."""
    written = await member.request("PUT", "/v1/kv/blamed", b"1")
    found = (await member.request("GET", "/v1/cluster/blame?key=blamed")).json
    [line] = found["lines"]
    assert line["revision"] == written.json["revision"]
    assert line["origin"].startswith("127.0.0.1:")
    assert (line["kind"], line["operation"]) == ("put", "kv.put")
    assert line["clock_ms"] > 0


@pytest.mark.medium
async def test_enabling_authentication_ends_anonymous_streams(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """Unauthenticated streams end with the reason, on the WebSocket and over HTTP."""
    async with running(tmp_path_factory.mktemp("turned")) as turned:
        async with turned.web_socket() as socket, turned.raw() as raw:
            (stream,) = await socket.send(Watch(b"k"))
            await socket.answers([stream])
            raw.send(
                b"GET /v1/watch?key=k HTTP/1.1\r\nhost: localhost\r\n"
                b"accept: application/x-ndjson\r\n\r\n"
            )
            await raw.answer("HEAD")
            await turned.node.execute(auth.AuthInit(password_hash="hash"))
            ended = await socket.item()
            assert isinstance(ended, Failure)
            assert (ended.id, ended.code) == (stream, "permission_denied")
            await raw.reader.readuntil(b"\r\n")
            line = msgspec.json.decode(await raw.reader.readuntil(b"\n"))
            assert (line["type"], line["error"]["code"]) == ("error", "permission_denied")
            (put,) = await socket.send(Put(b"k"))
            refused = (await socket.answers([put]))[put]
            assert isinstance(refused, Failure)
            assert refused.code == "unauthenticated"
            (ping,) = await socket.send(Ping())
            assert isinstance((await socket.answers([ping]))[ping], Result)
        index = await turned.quiet_index()
        async with turned.web_socket(greet=False) as late:
            (hello,) = await late.send(Hello())
            answer = (await late.answers([hello]))[hello]
            assert isinstance(answer, Failure)
            assert answer.code == "unauthenticated"
        assert turned.node.status().index <= index + 1


@pytest.mark.medium
async def test_user_and_role_names_reject_control_characters(member: Running) -> None:
    """User and role names have no control characters, so they can't forge a line in a log, a table
    or a terminal."""
    for name in ("a\nb", "a\tb", "a\0b", "a\x1b[2J", "a\x85b"):
        for target, body in (
            ("/v1/users", {"user": name, "no_password": True}),
            ("/v1/roles", {"role": name}),
        ):
            refused = await member.request("POST", target, body)
            assert (refused.status, refused.error["details"]["field"]) == (
                400,
                target[4:-1],
            ), name
