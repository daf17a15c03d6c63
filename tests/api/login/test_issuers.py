"""Several issuers at once: their settings, their names, and how their keys are fetched."""

from __future__ import annotations

import asyncio
import base64
import json
import logging
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login.credentials.credentials import Credentials
from coordinator.api.login.credentials.oidc import fetch_key_set
from coordinator.api.login.credentials.proof import CredentialRefused, IssuerUnreachable
from coordinator.api.login.credentials.reloader import REFRESH_MS
from coordinator.api.login.credentials.token_key import InvalidKey
from coordinator.config import ConfigError, resolve
from coordinator.state.permissions.store import AuthStore
from tests.support.certificates import Authority
from tests.support.issuer import ORDERS, Issuer, issuers_file, issuing, project
from tests.support.waiting import PATIENCE_SECONDS, until

NOW = 1_700_000_000


class Verifier:
    """The credentials of a member, with its users and its clock."""

    def __init__(self, file: str, **flags: str) -> None:
        self.store, self.now_ms = AuthStore(), NOW * 1000
        settings = {name.replace("_", "-"): text for name, text in flags.items()}
        config = resolve(settings | {"oidc-issuers-file": file}, {})
        share: Any = None
        self.credentials = Credentials(
            config, lambda: self.store, lambda: 1, lambda: self.now_ms, share
        )

    async def user(self, issuer: Issuer, subject: str = ORDERS, **claims: Any) -> str:
        """Return the user of a new token, after waiting for its key as a member does."""
        text = issuer.token(subject, iat=NOW, exp=NOW + 3600, **claims)
        try:
            return self.credentials.verify(text).user
        except CredentialRefused:
            await self.credentials.keys.wait_for_key(text)
            return self.credentials.verify(text).user

    async def refresh(self) -> None:
        """Let the time between two reloads pass, and wait for them."""
        self.now_ms += REFRESH_MS
        self.credentials.keys.tick()
        issuers = self.credentials.keys.external.by_name.values()
        await until(lambda: not any(issuer.reloader.running for issuer in issuers))


@pytest.fixture
def east() -> Iterator[Issuer]:
    with issuing("https://east") as issuer:
        yield issuer


@pytest.fixture
def west() -> Iterator[Issuer]:
    with issuing("https://west") as issuer:
        yield issuer


async def test_no_issuer_names_another_ones_users(
    tmp_path: Path, east: Issuer, west: Issuer
) -> None:
    """Each issuer has its own names and keys, even with the same subject and key id."""
    flags = {"oidc_issuer": west.name, "oidc_audience": "coordinator", "oidc_jwks_url": west.url}
    member = Verifier(issuers_file(tmp_path, east=east.table()), **flags)
    member.store.user_add("ana", "hash")
    member.store.user_add("east:bob", "hash")
    assert await member.user(west, "ana") == "ana"
    assert await member.user(east, "ana") == "east:ana"
    assert await member.user(east, "root") == "east:root"
    for issuer, subject, claims, reason in (
        (west, "east:ana", {}, "belongs to the issuer east"),
        (west, "root", {}, "cannot be used to log in as root"),
        (east, "bob", {}, "belongs to a local user"),
        (east, "ana\x1b[2J", {}, "control characters"),
        (east, "ana", {"iss": west.name}, "signature is invalid"),
        (west, "ana", {"iss": east.name}, "signature is invalid"),
        (east, "ana", {"aud": [east.name]}, "unknown"),
    ):
        with pytest.raises(CredentialRefused, match=reason):
            await member.user(issuer, subject, **claims)


@pytest.mark.medium
async def test_issuers_with_one_url_are_distinguished(
    tmp_path: Path, east: Issuer, west: Issuer
) -> None:
    """Kubernetes clusters often share an issuer URL; audience and signature then decide."""
    tables = {"east": east.table(), "west": west.table(issuer=east.name, audience="west")}
    member = Verifier(issuers_file(tmp_path, **tables))
    await member.refresh()
    assert await member.user(west, "a", iss=east.name, aud=["coordinator", "west"]) == "west:a"
    with pytest.raises(CredentialRefused):
        await member.user(west, "a", iss=east.name)


@pytest.mark.medium
async def test_keys_are_fetched_with_a_rotating_token_and_a_ca(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """The token file is read for each fetch and never logged; old keys outlast a failed fetch."""
    caplog.set_level(logging.DEBUG)
    authority, file = Authority(tmp_path), tmp_path / "token"
    with issuing("https://east", authority.issue("east")) as east:
        east.bearer = "planted-1"
        project(file, "planted-1\n")
        with pytest.raises(InvalidKey, match="certificate is not trusted"):
            await asyncio.to_thread(fetch_key_set, east.url, str(file))
        assert east.received == []
        table = east.table(token_file=str(file), ca_file=authority.file)
        member = Verifier(issuers_file(tmp_path, east=table))
        assert await member.user(east, "a") == "east:a"
        east.bearer = "planted-2"
        for text in ("planted-1", "planted-1", "planted-2\nplanted-3"):
            project(file, text)
            await member.refresh()
            assert await member.user(east, "a") == "east:a"
        assert caplog.text.count("HTTP status 403") == 1
        project(file, "planted-2")
        east.key = "second"
        await member.refresh()
        assert await member.user(east, "a") == "east:a"
        east.key = east.name
        old = east.token(iat=NOW, exp=NOW + 3600)
        east.key = "second"
        with pytest.raises(CredentialRefused, match="unknown"):
            member.credentials.verify(old)
        member.credentials.close()
    assert "planted" not in caplog.text


@pytest.mark.medium
def test_the_token_reaches_no_other_server(
    tmp_path: Path, east: Issuer, west: Issuer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither a redirect nor a proxy in the environment gets the token."""
    file = tmp_path / "token"
    project(file, "planted")
    monkeypatch.setenv("http_proxy", west.url.removesuffix("/openid/v1/jwks"))
    monkeypatch.setenv("no_proxy", "")
    east.redirect = west.url
    with pytest.raises(InvalidKey, match="HTTP status 302"):
        fetch_key_set(east.url, str(file))
    assert (east.received, west.received) == (["Bearer planted"], [])


@pytest.mark.medium
async def test_an_issuer_that_hangs_delays_no_other(
    tmp_path: Path, east: Issuer, west: Issuer
) -> None:
    """Another issuer's first and next keys arrive while more fetches hang than a pool holds."""
    west.answers.clear()
    west.server.socket.listen(64)
    hanging = {f"west{n}": west.table(audience=str(n)) for n in range(31)}
    member = Verifier(issuers_file(tmp_path, **hanging, east=east.table()))
    member.credentials.keys.tick()
    assert await member.user(east, "a") == "east:a"
    east.key, member.now_ms = "second", member.now_ms + REFRESH_MS
    assert await member.user(east, "a") == "east:a"
    await until(lambda: len(west.received) >= len(hanging))
    reloaders = [member.credentials.keys.external.by_name[name].reloader for name in hanging]
    assert all(reloader.running and not reloader.failure for reloader in reloaders)
    with pytest.raises(IssuerUnreachable):
        member.credentials.verify(west.token(aud="0"))
    west.answers.set()
    assert await member.user(west, "a", aud="0") == "west0:a"
    member.credentials.close()


GOOD = {"issuer": "https://id", "audience": "us", "jwks-url": "https://id/keys"}


@pytest.mark.parametrize(
    ("tables", "wrong"),
    [
        ({"default": GOOD}, "reserved"),
        ({json.dumps("a:b"): GOOD}, "lowercase letters"),
        ({"a": GOOD | {"audience": ""}}, "needs audience"),
        ({"a": GOOD | {"audience": ["us"]}}, "must be a string"),
        ({"a": GOOD | {"user-prefix": ""}}, "user-prefix is not one of"),
        ({"a": GOOD | {"jwks-url": ""}}, "either jwks-file or jwks-url"),
        ({"a": GOOD | {"jwks-url": "http://id/keys"}}, "must use https, unless the host is"),
        ({"a": GOOD | {"token-file": "planted"}}, "token-file: no such file"),
        ({"a": GOOD, "b": GOOD}, "choose another audience"),
        ({"sso": GOOD}, "--oidc-user-prefix sso: overlaps"),
        ({"a b": GOOD}, "--oidc-issuers-file"),
    ],
)
def test_a_wrong_issuers_file_is_rejected(tmp_path: Path, tables: Any, wrong: str) -> None:
    """The error names the table and the rule."""
    flags = {f"oidc-{key}": value for key, value in GOOD.items()}
    flags |= {"oidc-audience": "people", "oidc-user-prefix": "sso:"}
    with pytest.raises(ConfigError, match=wrong) as refused:
        resolve(flags | {"oidc-issuers-file": issuers_file(tmp_path, **tables)}, {})
    assert "planted" not in str(refused.value)


@pytest.mark.parametrize(
    ("claim", "marks", "is_accepted"),
    [
        ("email", {}, True),
        *(("email", {"email_verified": mark}, True) for mark in (True, "true", "True")),
        *(("email", {"email_verified": mark}, False) for mark in (False, "false", 0, None, [])),
        ("email", {"xms_edov": False}, False),
        ("preferred_username", {"email_verified": False}, False),
        ("preferred_username", {"email_verified": False, "email": "other@localhost"}, True),
        ("https://shop/email", {"https://shop/email_verified": False}, False),
        ("sub", {"email_verified": False}, True),
    ],
)
async def test_an_unverified_address_names_no_user(
    tmp_path: Path, east: Issuer, claim: str, marks: dict[str, Any], is_accepted: bool
) -> None:
    """The mark counts in whichever claim the address names the user, and only then."""
    member = Verifier(issuers_file(tmp_path, east=east.table(user_claim=claim)))
    claims = {"email": "Ana@localhost", claim: "ana@localhost"} | marks
    if is_accepted:
        assert await member.user(east, **claims) == "east:ana@localhost"
    else:
        with pytest.raises(CredentialRefused, match="unverified"):
            await member.user(east, **claims)


@pytest.mark.medium
def test_keys_are_requested_without_compression(east: Issuer) -> None:
    assert fetch_key_set(east.url)
    assert east.encodings == ["identity"]


@pytest.mark.medium
@pytest.mark.parametrize("password", ["a#b/c?d@e", "a%23b%2Fc%3Fd%40e"])
def test_a_proxy_gets_its_password_and_is_named_in_the_error(
    monkeypatch: pytest.MonkeyPatch, password: str
) -> None:
    def refuse() -> bytes:
        with proxy.accept()[0] as connection:
            return connection.recv(65_536)

    with socket.create_server(("127.0.0.1", 0)) as proxy, ThreadPoolExecutor(1) as pool:
        proxy.settimeout(PATIENCE_SECONDS)
        request = pool.submit(refuse)
        monkeypatch.setenv(
            "https_proxy", f"http://me:{password}@127.0.0.1:{proxy.getsockname()[1]}"
        )
        monkeypatch.setenv("no_proxy", "")
        with pytest.raises(InvalidKey, match="through the http:// proxy") as failure:
            fetch_key_set("https://issuer.invalid/keys")
    assert base64.b64encode(b"me:a#b/c?d@e") in request.result()
    assert password not in str(failure.value)
