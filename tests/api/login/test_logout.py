"""Logging out, and renewal of dashboard sessions."""

from __future__ import annotations

import base64
import time
from pathlib import Path

import msgspec
import pytest

from coordinator.api.login import authentication
from coordinator.api.login.credentials.keys import private_key
from coordinator_sdk.protocol.auth import Identity, Reauthenticate, WhoAmI
from coordinator_sdk.protocol.frames import Failure
from coordinator_sdk.protocol.kv import Watch
from tests.api.credentials import keys
from tests.support.raw_clients import Answer
from tests.support.users import KEYS, Guarded, guarded

pytestmark = pytest.mark.medium


def _other_text(token: str) -> str:
    """Write the same token in another way: the last bits of base64 mean nothing."""
    alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
    head, last = token[:-1], token[-1]
    for other in alphabet:
        answer = [
            base64.urlsafe_b64decode(part.rpartition(".")[2] + "=")
            for part in (token, head + other)
        ]
        if other != last and answer[0] == answer[1]:
            return head + other
    raise AssertionError("there is only one way")


async def _renew(made: Guarded, token: str) -> Answer:
    return await made.member.request(
        "POST", "/v1/auth/renew", b"", [("x-coordinator-token", token)]
    )


@pytest.mark.parametrize("setting", ["jwt", "simple"])
async def test_logging_out_revokes_the_token(tmp_path: Path, setting: str) -> None:
    """A logged-out token is rejected however it is written; other tokens stay valid."""
    async with guarded(tmp_path, auth_token=setting) as made:
        await made.add_user("ana", KEYS)
        one = other = await made.token("ana")
        while other == one:  # Simple tokens of the same millisecond are equal.
            other = await made.token("ana")
        key = (await made.request("POST", "/v1/api-keys", {"user": "ana"}, token=other)).json[
            "secret"
        ]
        assert (await made.request("GET", "/v1/kv/app/a", token=one)).status == 404
        assert (await made.request("POST", "/v1/auth/logout", token=one)).status == 204
        texts = [one] if setting == "simple" else [one, _other_text(one)]
        for text in texts:
            for method, target in (("GET", "/v1/kv/app/a"), ("GET", "/v1/auth/whoami")):
                assert (await made.request(method, target, token=text)).status == 401
        gateway = await made.member.request(
            "POST", "/v3/kv/range", {"key": "YXBwL2E="}, [("authorization", one)]
        )
        assert gateway.status == 401
        for good in (other, key):
            assert (await made.request("GET", "/v1/kv/app/a", token=good)).status == 404
        assert (await made.request("POST", "/v1/auth/logout", token=key)).status == 204
        assert (await made.request("GET", "/v1/kv/app/a", token=key)).status == 404
        assert (await made.request("POST", "/v1/auth/logout", token="nonsense")).status == 204


async def test_logging_out_ends_streams(tmp_path: Path) -> None:
    """A connection whose token is logged out loses its streams."""
    async with guarded(tmp_path) as made:
        await made.add_user("ana", KEYS)
        token = await made.token("ana")
        async with made.member.web_socket(greet=False) as socket:
            await socket.call(Reauthenticate(token))
            await socket.greet()
            assert not isinstance(await socket.call(Watch(b"app/a")), Failure)
            assert (await made.request("POST", "/v1/auth/logout", token=token)).status == 204
            ended = await socket.item()
            assert isinstance(ended, Failure)
            assert ended.code == "permission_denied"


async def test_a_login_is_renewed_up_to_a_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A token is renewed up to some hours after the login; a password change ends that."""
    async with guarded(tmp_path) as made:
        await made.add_user("ana", KEYS)
        token = await made.token("ana")
        renewed = await _renew(made, token)
        assert renewed.status == 200
        following = renewed.json["token"]
        assert following != token
        assert (await made.request("GET", "/v1/kv/app/a", token=following)).status == 404
        assert (await _renew(made, "")).status == 401
        assert (await _renew(made, "nonsense")).status == 401
        with monkeypatch.context() as patch:
            patch.setattr(authentication, "LOGIN_MS_MAX", 0)
            assert (await _renew(made, following)).status == 401
        body = {"password": "another one"}
        assert (await made.request("PUT", "/v1/users/ana/password", body)).status == 200
        assert (await _renew(made, following)).status == 401


async def test_a_simple_token_stays_valid_while_used(tmp_path: Path) -> None:
    """A simple token stays valid while it is used, so it is its own successor."""
    async with guarded(tmp_path, auth_token="simple") as made:
        token = await made.token("root")
        renewed = await _renew(made, token)
        assert renewed.status == 200
        assert renewed.json["token"] == token


@pytest.mark.parametrize("setting", ["jwt,ttl=24h", "simple,ttl=24h"])
async def test_renewal_ends_twelve_hours_after_the_login(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, setting: str
) -> None:
    """The twelve hours count from the login, however recently the token was renewed."""
    ahead_ms, now_ms = 0, authentication.now_ms
    monkeypatch.setattr(authentication, "now_ms", lambda: now_ms() + ahead_ms)
    async with guarded(tmp_path, auth_token=setting) as made:
        token = await made.token("root")
        ahead_ms = 11 * 3_600_000
        renewed = await _renew(made, token)
        assert renewed.status == 200
        token = renewed.json["token"]
        ahead_ms = 12 * 3_600_000
        assert (await _renew(made, token)).status == 401
        assert (await made.request("GET", "/v1/kv/a", token=token)).status == 404


@pytest.mark.parametrize("setting", ["jwt", "simple"])
async def test_only_the_token_of_a_login_is_renewed(tmp_path: Path, setting: str) -> None:
    """Neither an outside issuer's token nor an API key is renewed, though both are valid."""
    public = private_key(keys.private_pem(keys.rsa_key()), "RS256").public
    assert public is not None
    file = keys.written(tmp_path, "jwks.json", msgspec.json.encode({"keys": [public]}))
    settings = {"oidc_issuer": "https://id", "oidc_audience": "us", "oidc_jwks_file": file}
    async with guarded(tmp_path / "member", auth_token=setting, **settings) as made:
        await made.add_user("ana", KEYS)
        now = int(time.time())
        claims = {"iss": "https://id", "aud": "us", "sub": "ana", "iat": now, "exp": now + 60}
        outside = keys.token({"alg": "RS256", "kid": public["kid"]}, claims, keys.rsa_key())
        key = (await made.request("POST", "/v1/api-keys", {"user": "ana"})).json["secret"]
        for credential in (outside, key):
            assert (await made.request("GET", "/v1/kv/app/a", token=credential)).status == 404
            assert (await _renew(made, credential)).status == 401


async def test_an_overlong_token_is_rejected_as_invalid(tmp_path: Path) -> None:
    """An overlong token is rejected with the same message as any invalid one."""
    async with guarded(tmp_path) as made, made.member.web_socket(greet=False) as socket:
        for length in (10, 4096, 4097, 100_000):
            refused = await socket.call(Reauthenticate("x" * length))
            assert (refused.code, refused.message) == (
                "unauthenticated",
                "etcdserver: invalid auth token",
            )


async def test_whoami_reports_insecure_open(tmp_path: Path) -> None:
    """`whoami` reports whether the member runs with --insecure-open."""
    for is_open in (False, True):
        async with guarded(tmp_path / str(is_open), insecure_open=is_open) as made:
            assert (await made.request("GET", "/v1/auth/whoami")).json["insecure_open"] is is_open
            async with made.socket() as socket:
                answer = await socket.call(WhoAmI(), Identity)
                assert answer.insecure_open is is_open
