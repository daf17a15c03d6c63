"""Logging in: over HTTP, on the WebSocket, with passwords, tokens and API keys."""

from __future__ import annotations

import logging
import time
from collections.abc import AsyncIterator
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from coordinator.api.login.credentials.keys import private_key
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Login, LoginResult, Reauthenticate
from coordinator_sdk.protocol.frames import Failure, Result
from coordinator_sdk.protocol.kv import Put, Range, Watch
from tests.api.credentials.keys import private_pem, rsa_key, token, written
from tests.support.users import KEYS, PASSWORD, Guarded, guarded
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def auth_server(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Guarded]:
    """A member with authentication on and a user who may use some keys."""
    async with guarded(tmp_path_factory.mktemp("guarded")) as made:
        await made.add_user("ana", KEYS)
        yield made


# ---------------------------------------------------------------- passwords


async def test_a_login_returns_a_token(auth_server: Guarded) -> None:
    """A login returns a token and its expiry; the token is accepted with or without Bearer."""
    answer = await auth_server.login("ana")
    assert answer.status == 200
    result = answer.json
    assert (result["user"], result["token"].count(".")) == ("ana", 2)
    assert result["expires_ms"] - result["clock_ms"] > 3_500_000
    assert answer.headers["cache-control"] == "no-store"
    for text in (f"Bearer {result['token']}", f"bearer {result['token']}", result["token"]):
        headers = [("authorization", text)]
        who = (await auth_server.member.request("GET", "/v1/auth/whoami", b"", headers)).json
        assert (who["user"], who["roles"], who["enabled"]) == ("ana", ["ana"], True)
        assert who["expires_ms"] == result["expires_ms"]
        assert [one["access"] for one in who["keys"]] == ["readwrite"]
    assert (
        await auth_server.request("PUT", "/v1/kv/app/a", b"1", token=result["token"])
    ).status == 200
    assert (
        await auth_server.request("PUT", "/v1/kv/other", b"1", token=result["token"])
    ).status == 403


@pytest.mark.medium
@pytest.mark.threat("password-guessing-and-user-enumeration")
async def test_a_failed_login_hides_whether_the_user_exists(auth_server: Guarded) -> None:
    """An unknown user, one without a password, and a wrong password get the same answer."""
    await auth_server.add_user("silent", password="", no_password=True)
    answers = [
        await auth_server.login("ana", "wrong"),
        await auth_server.login("nobody-of-that-name", "wrong"),
        await auth_server.login("silent", "wrong"),
        await auth_server.login("silent", ""),
    ]
    assert {one.status for one in answers} == {401}
    assert len({one.body for one in answers}) == 1
    assert answers[0].error["message"] == auth.AUTH_FAILED


@pytest.mark.medium
async def test_a_password_change_invalidates_tokens(auth_server: Guarded) -> None:
    """A password change invalidates its tokens at once, and only the new password works."""
    await auth_server.add_user("changing", KEYS)
    token = await auth_server.token("changing")
    assert (await auth_server.request("GET", "/v1/kv/app/a", token=token)).status in (200, 404)
    changed = await auth_server.request(
        "PUT", "/v1/users/changing/password", {"password": "another one"}
    )
    assert changed.status == 200
    assert (await auth_server.request("GET", "/v1/kv/app/a", token=token)).status == 401
    assert (await auth_server.login("changing")).status == 401
    assert (await auth_server.login("changing", "another one")).status == 200
    assert (await auth_server.request("DELETE", "/v1/users/changing")).status == 200
    assert (await auth_server.login("changing", "another one")).status == 401


@pytest.mark.parametrize("password", ["", "x" * 1025], ids=["empty", "long"])
async def test_an_empty_or_overlong_password_is_rejected(
    auth_server: Guarded, password: str
) -> None:
    """An empty or overlong password is rejected when a user is created."""
    created = await auth_server.request("POST", "/v1/users", {"user": "odd", "password": password})
    assert (created.status, created.error["details"]["field"]) == (400, "password")


async def test_each_login_is_logged(auth_server: Guarded, caplog: pytest.LogCaptureFixture) -> None:
    """Each login is logged with user, address and result; an unknown user name is not quoted."""
    with caplog.at_level(logging.INFO, "coordinator.audit"):
        await auth_server.login("ana")
        await auth_server.login("ana", "wrong")
        await auth_server.login("hunter2 in the wrong field", "wrong")
    lines = [one.getMessage() for one in caplog.records if one.name == "coordinator.audit"]
    assert [line.split("result=")[1] for line in lines] == ["ok", "refused", "refused"]
    assert all("origin=127.0.0.1:" in line for line in lines)
    assert lines[0].startswith("login user='ana'")
    assert "hunter2" not in caplog.text
    assert "wrong" not in caplog.text


# ---------------------------------------------------------------- on the WebSocket


async def test_a_websocket_logs_in(auth_server: Guarded) -> None:
    """A login before the greeting sets the connection's user; a later one switches it."""
    async with auth_server.member.web_socket(greet=False) as socket:
        login = await socket.call(Login("ana", PASSWORD), LoginResult)
        assert isinstance(login, LoginResult)
        await socket.greet()
        assert await socket.call(Put(b"app/w", b"1")) is None
        refused = await socket.call(Put(b"other", b"1"))
        assert isinstance(refused, Failure)
        assert refused.code == "permission_denied"
        who = await socket.call(Reauthenticate(auth_server.root), auth.Identity)
        assert (who.user, who.roles) == ("root", ["root"])
        assert not isinstance(await socket.call(Put(b"other", b"1")), Failure)
        assert (await socket.call(auth.WhoAmI(), auth.Identity)).user == "root"


async def test_invalid_logins_before_the_greeting_are_rejected(auth_server: Guarded) -> None:
    """Before the greeting, invalid logins are rejected like any other request."""
    async with auth_server.member.web_socket(greet=False) as socket:
        for body in (Reauthenticate("x" * 5000), Login("u" * 5000, "p")):
            refused = await socket.call(body)
            assert isinstance(refused, Failure)
            assert refused.code in ("invalid_request", "unauthenticated")
        await socket.call(Login("ana", PASSWORD))
        assert (await socket.greet()).client


async def test_a_token_is_checked_at_the_websocket_upgrade(auth_server: Guarded) -> None:
    """A valid token at the upgrade is accepted; an invalid one is rejected with 401."""
    token = await auth_server.token("ana")
    options: dict[str, Any] = {"additional_headers": {"Authorization": f"Bearer {token}"}}
    async with auth_server.member.web_socket(**options) as socket:
        assert (await socket.call(auth.WhoAmI(), auth.Identity)).user == "ana"
    from websockets.exceptions import InvalidStatus

    options = {"additional_headers": {"Authorization": "Bearer wrong"}}
    with pytest.raises(InvalidStatus) as refused:
        async with auth_server.member.web_socket(**options):
            pass
    assert refused.value.response.status_code == 401


async def test_a_failed_login_keeps_the_connections_user(auth_server: Guarded) -> None:
    """A connection whose login or token is rejected keeps its previous user."""
    async with auth_server.socket("ana") as socket:
        for body in (Login("root", "wrong"), Reauthenticate("a.b.c"), Reauthenticate("")):
            refused = await socket.call(body)
            assert isinstance(refused, Failure)
            assert refused.code in ("unauthenticated", "invalid_request")
        assert (await socket.call(auth.WhoAmI(), auth.Identity)).user == "ana"
        assert await socket.call(Range(b"app/w")) is None


@pytest.mark.medium
async def test_reauthentication_keeps_permitted_streams(auth_server: Guarded) -> None:
    """A client that presents another token keeps the streams that the new user may have."""
    async with auth_server.socket("ana") as socket:
        (watch,) = await socket.send(Watch(b"app/s"))
        await socket.answers([watch])
        token = await auth_server.token("ana")
        assert (await socket.call(Reauthenticate(token), auth.Identity)).user == "ana"
        assert await auth_server.request("PUT", "/v1/kv/app/s", b"1")
        item = await socket.item()
        assert not isinstance(item, Failure | Result)
        await auth_server.add_user("stranger")
        (login,) = await socket.send(Login("stranger", PASSWORD))
        ended = await socket.item()
        assert isinstance(ended, Failure)
        assert (ended.id, ended.code) == (watch, "permission_denied")
        assert isinstance((await socket.answers([login]))[login], Result)


# ---------------------------------------------------------------- API keys


@pytest.mark.medium
async def test_an_api_key_works_until_it_is_revoked(auth_server: Guarded) -> None:
    """A key is shown once, works where a token does, is limited to its role, and can be revoked."""
    await auth_server.add_user("robot", KEYS)
    await auth_server.request("POST", "/v1/roles", {"role": "less"})
    await auth_server.request("PUT", "/v1/users/robot/roles/less")
    wanted = {"user": "robot", "role": "less", "label": "pipeline"}
    api_key = (await auth_server.request("POST", "/v1/api-keys", wanted)).json
    text = api_key["secret"]
    assert text.startswith(f"ck_{api_key['key']}_")
    listed = await auth_server.request("GET", "/v1/api-keys?user=robot")
    assert [one["label"] for one in listed.json["keys"]] == ["pipeline"]
    assert text.split("_", 2)[2] not in listed.body.decode()
    who = (await auth_server.request("GET", "/v1/auth/whoami", token=text)).json
    assert (who["user"], who["roles"]) == ("robot", ["less"])
    assert who["scope"].startswith("key:")
    assert (await auth_server.request("PUT", "/v1/kv/app/k", b"1", token=text)).status == 403
    whole = (await auth_server.request("POST", "/v1/api-keys", {"user": "robot"})).json["secret"]
    assert (await auth_server.request("PUT", "/v1/kv/app/k", b"1", token=whole)).status == 200
    assert (
        await auth_server.request("PUT", "/v1/kv/app/k", b"1", token=whole[:-1] + "!")
    ).status == 401
    assert (await auth_server.request("DELETE", f"/v1/api-keys/{api_key['key']}")).status == 200
    assert (await auth_server.request("GET", "/v1/auth/whoami", token=text)).status == 401


async def test_a_retried_api_key_creation_returns_the_same_key(auth_server: Guarded) -> None:
    """A client that chose the secret may retry and gets the same key, created once."""
    await auth_server.add_user("twice")
    request = auth.ApiKeyCreate("twice", secret="s" * 43)
    async with auth_server.socket() as socket:
        one = (await socket.send(request))[0]
        first = (await socket.answers([one]))[one]
        socket.next_id = one
        again = (await socket.send(request))[0]
        second = (await socket.answers([again]))[again]
        assert isinstance(first, Result)
        assert isinstance(second, Result)
        created = [
            socket.codec.decode_value(answer.result, auth.ApiKeyCreateResult)
            for answer in (first, second)
        ]
        assert created[0] == created[1]
        assert created[0].secret.endswith("s" * 43)


async def test_a_retried_user_add_is_applied_once(auth_server: Guarded) -> None:
    """Adding a user twice under one request id is reported as one successful change."""
    async with auth_server.socket() as socket:
        for _ in range(2):
            socket.next_id = 77
            assert not isinstance(await socket.call(auth.UserAdd("once", "pw")), Failure)


async def test_an_expired_api_key_is_rejected(auth_server: Guarded) -> None:
    """An expired API key is rejected."""
    await auth_server.add_user("brief")
    wanted = {"user": "brief", "expires_ms": int(time.time() * 1000) - 1}
    text = (await auth_server.request("POST", "/v1/api-keys", wanted)).json["secret"]
    assert (await auth_server.request("GET", "/v1/auth/whoami", token=text)).status == 401


@pytest.mark.parametrize("secret", ["short", "x" * 42, "x" * 42 + "/", "x" * 129])
async def test_a_guessable_api_key_secret_is_rejected(auth_server: Guarded, secret: str) -> None:
    """A secret that a client chooses must be long and use the alphabet of API keys."""
    api_key = await auth_server.request("POST", "/v1/api-keys", {"user": "ana", "secret": secret})
    assert (api_key.status, api_key.error["details"]["field"]) == (400, "secret")


# ---------------------------------------------------------------- the first run


@pytest.mark.medium
async def test_auth_init_works_once(tmp_path_factory: pytest.TempPathFactory) -> None:
    """`auth.init` creates root and enables authentication in one step, and can't be repeated."""
    async with guarded(tmp_path_factory.mktemp("first")) as made:
        assert made.member.node.machine.auth.enabled
        again = await made.member.request("POST", "/v1/auth/init", {"password": "mine now"})
        assert again.status == 401
        again = await made.request("POST", "/v1/auth/init", {"password": "mine now"})
        assert again.status == 409
        assert (await made.login("root")).status == 200
        assert (await made.request("POST", "/v1/auth/disable")).status == 200
        assert (await made.login("root")).error["message"] == auth.AUTH_NOT_ENABLED
        who = (await made.member.request("GET", "/v1/auth/whoami")).json
        assert (who["user"], who["enabled"]) == ("", False)


@pytest.mark.medium
async def test_reenabling_authentication_keeps_users_and_tokens(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """Users and earlier tokens are still valid after authentication is disabled and enabled."""
    async with guarded(tmp_path_factory.mktemp("again")) as made:
        assert (await made.request("POST", "/v1/auth/disable")).status == 200
        assert (await made.request("GET", "/v1/users", token="")).status == 200
        assert (await made.request("POST", "/v1/auth/enable", token="")).status == 200
        await until(lambda: made.member.node.machine.auth.enabled)
        assert (await made.request("GET", "/v1/users", token="")).status == 401
        assert (await made.request("GET", "/v1/users")).status == 200


# ---------------------------------------------------------------- too often, and from elsewhere


@pytest.mark.medium
@pytest.mark.threat("password-guessing-and-user-enumeration")
async def test_failed_logins_are_throttled_by_address(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """An address that fails too often is throttled for any user name, but users who logged in from
    it before and tokens are still accepted. All of it is counted."""
    async with guarded(tmp_path_factory.mktemp("often")) as made:
        # Time, which gives tries back, stands still.
        made.member.serving.authenticator._limiter._clock = lambda: 1e9
        await made.add_user("ana")
        answers = [await made.login(f"user {number}", "wrong") for number in range(25)]
        statuses = [one.status for one in answers]
        assert set(statuses) == {401, 429}
        assert statuses[:20] == [401] * 20
        late = await made.login("ana")
        assert late.status == 429
        assert int(late.headers["retry-after"]) >= 1
        assert late.error["details"]["limit"] == "logins"
        assert (await made.login("root")).status == 200
        assert (await made.request("GET", "/v1/users")).status == 200
        lines = (await made.member.request("GET", "/metrics")).body.decode().splitlines()
        answer = [one for one in lines if one.startswith("coordinator_logins_total{")]
        assert 'coordinator_logins_total{result="ok"} 2' in answer
        refused = statuses.count(401)
        assert f'coordinator_logins_total{{result="refused"}} {refused}' in answer
        waiting = 26 - refused
        assert f'coordinator_logins_total{{result="too many failures"}} {waiting}' in answer


@pytest.mark.medium
async def test_an_outside_issuers_user_has_its_local_roles(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    """An outside issuer's token is presented like any other; its user has the roles granted
    here."""
    public = private_key(private_pem(rsa_key()), "RS256").public
    assert public is not None
    keys = tmp_path_factory.mktemp("keys")
    file = written(keys, "jwks.json", msgspec.json.encode({"keys": [public]}))
    settings = {"oidc_issuer": "https://id", "oidc_audience": "us", "oidc_jwks_file": file}
    async with guarded(tmp_path_factory.mktemp("outside"), **settings) as made:
        await made.add_user("7", KEYS, password="", no_password=True)
        now = int(time.time())
        claims = {"iss": "https://id", "aud": "us", "sub": "7", "iat": now, "exp": now + 60}
        text = token({"alg": "RS256", "kid": public["kid"]}, claims, rsa_key())
        assert (await made.request("PUT", "/v1/kv/app/a", b"1", token=text)).status == 200
        assert (await made.request("PUT", "/v1/kv/other", b"1", token=text)).status == 403
        stranger = token({"alg": "RS256", "kid": public["kid"]}, claims | {"sub": "8"}, rsa_key())
        assert (await made.request("PUT", "/v1/kv/app/a", b"1", token=stranger)).status == 403
        assert (await made.request("DELETE", "/v1/users/7")).status == 200
        assert (await made.request("PUT", "/v1/kv/app/a", b"1", token=text)).status == 403
