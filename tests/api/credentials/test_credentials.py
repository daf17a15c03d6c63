"""Every kind of credential, and the settings that configure it."""

from __future__ import annotations

import asyncio
import json
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login.credentials import jwt, shared_secrets
from coordinator.api.login.credentials.credentials import Credentials
from coordinator.api.login.credentials.keys import private_key
from coordinator.api.login.credentials.proof import CredentialRefused
from coordinator.api.login.credentials.reloader import RETRY_MS
from coordinator.api.login.credentials.token_key import InvalidKey
from coordinator.config import ConfigError, resolve
from coordinator.config.tokens import SIMPLE, parse_token_setting
from coordinator.state.permissions.store import AuthStore
from coordinator_sdk.errors import Conflict
from tests.api.credentials.forgeries import parts_of
from tests.api.credentials.keys import (
    SECRET,
    Private,
    ec_key,
    part,
    private_pem,
    public_bytes,
    rsa_key,
    token,
    written,
)


class MemberCredentials:
    """The credentials of one member, its users and its clock."""

    def __init__(self, store: AuthStore | None = None, **flags: str) -> None:
        self.store = store or AuthStore()
        self.now_ms = 1_700_000_000_000
        self.shared = 0
        settings = {name.replace("_", "-"): text for name, text in flags.items()}
        self.credentials = Credentials(
            resolve(settings | {"password-cost": "10"}, {}),
            lambda: self.store,
            lambda: 0xC1,
            lambda: self.now_ms,
            self._share,
        )

    async def _share(self, name: str, secret: bytes) -> None:
        self.shared += 1
        self.store.add_token_key(name, secret)

    async def token(self, user: str = "ana") -> str:
        """Issue a token."""
        return (await self.credentials.issue(user, self.store.revision))[0]

    def user(self, text: str) -> str:
        """Tell whom a credential stands for."""
        return self.credentials.verify(text).user

    def refuses(self, text: str) -> bool:
        """Tell whether a credential is refused."""
        try:
            self.credentials.verify(text)
        except CredentialRefused:
            return True
        return False


# ---------------------------------------------------------------- the shared secret


async def test_members_accept_each_others_tokens() -> None:
    """By default one secret is generated and shared, so members accept each other's tokens."""
    one = MemberCredentials()
    texts = await asyncio.gather(one.token(), one.token("eve"))
    other = MemberCredentials(one.store)
    assert [other.user(text) for text in texts] == ["ana", "eve"]
    assert one.user(await other.token("bob")) == "bob"
    assert (one.shared, other.shared) == (1, 0)
    header, claims, _ = parts_of(texts[0])
    assert header["alg"] == "HS256"
    assert (claims["iss"], claims["aud"]) == ("coordinator", f"{0xC1:016x}")
    assert one.credentials.keys.public_keys() == {"keys": []}


async def test_the_shared_secret_is_rotated() -> None:
    """An old secret is replaced by a new one, which signs only once all members can know it."""
    member = MemberCredentials()
    old = await member.token()
    member.now_ms += shared_secrets.ROTATION_MS
    between = await member.token()
    await asyncio.sleep(0)
    assert member.shared == 2
    assert parts_of(between)[0]["kid"] == parts_of(old)[0]["kid"]
    member.now_ms += shared_secrets.FRESH_MS
    new = await member.token()
    assert parts_of(new)[0]["kid"] != parts_of(old)[0]["kid"]
    assert member.user(between) == member.user(new) == "ana"


async def test_a_token_expires() -> None:
    """A token is accepted only until it expires, even if it was verified before."""
    member = MemberCredentials(auth_token="jwt,ttl=10s")
    text = await member.token()
    assert member.user(text) == "ana"
    member.now_ms += 10_000
    assert member.refuses(text)


async def test_another_cluster_rejects_the_token() -> None:
    """A token of one cluster is invalid in another one that has the same secret."""
    member, other = MemberCredentials(), MemberCredentials(jwt_audience="other")
    text = await member.token()
    other.store.token_keys = member.store.token_keys
    other.store.revision += 1
    assert other.refuses(text)


# ---------------------------------------------------------------- keys in files


@pytest.mark.parametrize("method", ["HS256", "RS256", "ES256"])
async def test_tokens_are_signed_with_the_configured_key(tmp_path: Path, method: str) -> None:
    """Tokens are signed with the configured key; its public key, if any, is published."""
    pairs: dict[str, Private] = {"RS256": rsa_key(), "ES256": ec_key()}
    key = pairs.get(method)
    data = SECRET + b"\n" if key is None else private_pem(key)
    file = written(tmp_path, "key", data)
    member = MemberCredentials(auth_token=f"jwt,priv-key={file},sign-method={method},ttl=5m")
    text = await member.token()
    assert member.user(text) == "ana"
    assert parts_of(text)[0]["alg"] == method
    published = member.credentials.keys.public_keys()["keys"]
    assert [one["kid"] for one in published] == ([parts_of(text)[0]["kid"]] if key else [])
    assert member.shared == 0
    if key is not None:
        public = written(tmp_path, "public", public_bytes(key))
        verifier = MemberCredentials(auth_token=f"jwt,pub-key={public},sign-method={method}")
        assert verifier.user(text) == "ana"
        with pytest.raises(Conflict, match="priv-key"):
            await verifier.token()


@pytest.mark.medium
async def test_key_rotation_leaves_no_gap(tmp_path: Path) -> None:
    """During a rotation, tokens of both keys are accepted; changed files are reloaded."""
    old = written(tmp_path, "old.pem", private_pem(rsa_key()))
    new = written(tmp_path, "new.pem", private_pem(rsa_key("second")))
    old_public = written(tmp_path, "old.pub", public_bytes(rsa_key()))
    first = MemberCredentials(auth_token=f"jwt,priv-key={old},sign-method=RS256")
    text = await first.token()
    second = MemberCredentials(
        auth_token=f"jwt,priv-key={new},pub-key={old_public},sign-method=RS256"
    )
    assert second.user(text) == second.user(await second.token()) == "ana"
    assert len(second.credentials.keys.public_keys()["keys"]) == 2
    written(tmp_path, "old.pem", private_pem(rsa_key("second")))
    first.now_ms += 60_000
    first.credentials.keys.tick()
    assert first.credentials.keys._files.running is not None
    await first.credentials.keys._files.running
    assert first.refuses(text)
    written(tmp_path, "old.pem", b"half a k")
    first.now_ms += 60_000
    first.credentials.keys.tick()
    await first.credentials.keys._files.running
    assert first.user(await first.token()) == "ana"


@pytest.mark.parametrize("method", ["HS256", "RS256"])
def test_an_unusable_key_fails_at_startup(tmp_path: Path, method: str) -> None:
    """An unusable key is rejected at startup; the error names its file but not its content."""
    file = written(tmp_path, "key", b"-----BEGIN nonsense")
    with pytest.raises(InvalidKey, match="key") as refused:
        MemberCredentials(auth_token=f"jwt,priv-key={file},sign-method={method}")
    assert file in str(refused.value)
    assert "nonsense" not in str(refused.value)


@pytest.mark.parametrize(
    ("text", "wrong"),
    [
        ("paseto", "`simple`, or `jwt`"),
        ("jwt,ttl", "NAME=VALUE"),
        ("jwt,ttl=", "NAME=VALUE"),
        ("jwt,key=x", "the supported options are"),
        ("jwt,sign-method=none", "sign-method must be one of"),
        ("jwt,sign-method=RS256", "needs pub-key or priv-key"),
        ("jwt,ttl=3600", "ttl: needs a unit"),
        ("simple,ttl=3600", "ttl: needs a unit"),
        ("jwt,ttl=1ms", "ttl must be from"),
        ("jwt,ttl=1000h", "ttl must be from"),
        ("jwt,ttl=5m,ttl=6m", "only pub-key"),
        ("simple,sign-method=HS256", "only the ttl option"),
        ("jwt,priv-key=no-such-file", "no such file"),
    ],
)
def test_an_invalid_auth_token_setting_is_rejected(text: str, wrong: str) -> None:
    """An invalid `--auth-token` is rejected with the reason."""
    with pytest.raises(ConfigError, match=wrong):
        resolve({"auth-token": text}, {})


def test_auth_token_is_read_as_etcd_writes_it() -> None:
    """`--auth-token` is read as etcd writes it."""
    found = parse_token_setting("jwt,pub-key=a.pem,priv-key=b.pem,sign-method=RS256,ttl=10m")
    assert (found.pub_keys, found.priv_key) == (("a.pem",), "b.pem")
    assert (found.sign_method, found.ttl_ms) == ("RS256", 600_000)
    assert parse_token_setting("simple").kind == SIMPLE


# ---------------------------------------------------------------- simple tokens


async def test_logins_of_one_millisecond_get_different_simple_tokens() -> None:
    member = MemberCredentials(auth_token="simple")
    assert await member.token() != await member.token()


async def test_simple_tokens_are_valid_on_all_members_while_used() -> None:
    """A simple token is accepted by every member, stays valid while used, and can't be altered."""
    member = MemberCredentials(auth_token="simple")
    text = await member.token()
    assert text.count(".") == 1
    other = MemberCredentials(member.store, auth_token="simple")
    assert member.user(text) == other.user(text) == "ana"
    for _ in range(5):
        member.now_ms += 299_000
        assert member.user(text) == "ana"
    member.now_ms += 300_000
    assert member.refuses(text)
    fresh = await member.token()
    for forged in (
        fresh[1:],
        fresh + "0",
        "x" + fresh,
        fresh.replace(".", "x."),
        ".1",
        "",
        "x" * 5000,
    ):
        assert member.refuses(forged)
    member.store.token_keys = {"other": b"x" * 32}
    member.store.revision += 1
    assert member.refuses(fresh)


# ---------------------------------------------------------------- outside issuers


def outside(tmp_path: Path, *names: str, **flags: str) -> MemberCredentials:
    """Give a member that believes an outside issuer."""
    keys = [private_key(private_pem(rsa_key(name)), "RS256").public for name in names]
    file = written(tmp_path, "jwks.json", json.dumps({"keys": [*keys, {"kty": "oct"}]}).encode())
    issuer = {"oidc_issuer": "https://id", "oidc_audience": "us", "oidc_jwks_file": file}
    return MemberCredentials(None, **(issuer | flags))


def reloader(member: MemberCredentials) -> Any:
    """Return what reloads the keys of the outside issuer."""
    return member.credentials.keys.external.by_name["default"].reloader


def their(member: MemberCredentials, name: str = "first", **changes: Any) -> str:
    """Make a token of the outside issuer."""
    public = private_key(private_pem(rsa_key(name)), "RS256").public
    assert public is not None
    now = member.now_ms // 1000
    claims = {"iss": "https://id", "aud": "us", "sub": "7", "iat": now, "exp": now + 60}
    header = {"alg": "RS256", "kid": public["kid"], "typ": "JWT"}
    return token(header, claims | {"email": "ana@x", "groups": [["a"]]} | changes, rsa_key(name))


@pytest.mark.medium
async def test_an_outside_issuers_token_maps_to_its_claimed_user(tmp_path: Path) -> None:
    """An outside issuer's token authenticates the user in its claim; other issuers' tokens fail."""
    member = outside(tmp_path, "first", oidc_user_claim="email", oidc_user_prefix="oidc:")
    assert member.user(their(member)) == "oidc:ana@x"
    assert member.user(await member.token("bob")) == "bob"
    wrong: list[Mapping[str, Any]] = [
        {"aud": "them"},
        {"iss": "coordinator"},
        {"email": None},
        {"email": ""},
        {"exp": 0},
    ]
    for changes in wrong:
        assert member.refuses(their(member, **changes))
    assert member.refuses(their(member, "second"))


@pytest.mark.medium
async def test_an_outside_issuer_cannot_authenticate_root(tmp_path: Path) -> None:
    """An outside issuer can't say who is root, nor pass its tokens off as the members' own."""
    member = outside(tmp_path, "first")
    assert member.refuses(their(member, sub="root"))
    await member.token()
    kid = next(iter(member.store.token_keys))
    now = member.now_ms // 1000
    claims = {
        "iss": "coordinator",
        "aud": f"{0xC1:016x}",
        "sub": "root",
        "iat": now,
        "exp": now + 9,
    }
    assert member.refuses(token({"alg": "RS256", "kid": kid}, claims, rsa_key()))
    public = private_key(private_pem(rsa_key("first")), "RS256").public
    assert public is not None
    assert member.refuses(token({"alg": "RS256", "kid": public["kid"]}, claims, rsa_key("first")))


@pytest.mark.medium
async def test_rotated_keys_of_an_issuer_are_followed(tmp_path: Path) -> None:
    """Keys that the issuer has withdrawn no longer verify tokens; new ones do."""
    member = outside(tmp_path, "first")
    text = their(member)
    assert member.user(text) == "7"
    assert member.refuses(their(member, "second"))
    outside(tmp_path, "second")
    member.now_ms += 60_000
    member.credentials.keys.tick()
    assert reloader(member).running is not None
    await reloader(member).running
    assert member.refuses(text)
    assert member.user(their(member, "second")) == "7"


@pytest.mark.medium
async def test_an_unknown_key_id_triggers_a_rate_limited_reload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A token with an unknown key id reloads the keys immediately, but at most once in some
    seconds, even after the clock was ahead for a while."""
    member = outside(tmp_path, "first")
    text = their(member, "second")
    outside(tmp_path, "first", "second")
    looks = []
    load = reloader(member)._load

    def counted() -> Any:
        looks.append(1)
        return load()

    monkeypatch.setattr(reloader(member), "_load", counted)
    assert member.refuses(text)
    await member.credentials.keys.wait_for_key(text)
    assert member.user(text) == "7"
    for _ in range(3):
        assert member.refuses(their(member, "third"))
        await member.credentials.keys.wait_for_key(their(member, "third"))
    assert len(looks) == 1
    for step_ms in (RETRY_MS, 31_536_000_000, -31_536_000_000):
        member.now_ms += step_ms
        before = len(looks)
        assert member.refuses(their(member, "third"))
        await member.credentials.keys.wait_for_key(their(member, "third"))
        assert len(looks) == before + 1
    member.now_ms += 31_536_000_000
    member.credentials.keys.tick()
    assert reloader(member).running is not None
    await reloader(member).running
    member.now_ms -= 31_536_000_000
    member.credentials.keys.tick()
    assert reloader(member).running is not None


@pytest.mark.medium
async def test_an_unknown_key_id_during_a_reload_reloads_again(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If a token names an unknown key during a reload, the keys are reloaded once more, since it
    may have just been published."""
    member = outside(tmp_path, "first")
    text = their(member, "second")
    read, go_on = threading.Event(), threading.Event()
    load = reloader(member)._load

    def slow() -> Any:
        keys = load()
        read.set()
        go_on.wait(10)
        return keys

    monkeypatch.setattr(reloader(member), "_load", slow)
    reloader(member)._start()
    await asyncio.to_thread(read.wait, 10)
    outside(tmp_path, "first", "second")
    assert member.refuses(text)
    go_on.set()
    await member.credentials.keys.wait_for_key(text)
    assert member.user(text) == "7"


@pytest.mark.medium
async def test_keys_are_fetched_off_the_hot_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Keys are fetched in the background; while that fails, the previous ones stay in use."""
    from coordinator.api.login.credentials import external_issuers as room

    key = private_key(private_pem(rsa_key("first")), "RS256")
    answers: list[Any] = [InvalidKey("down"), {key.kid: key}, InvalidKey("down")]

    def fetch(url: str, *files: str) -> Any:
        assert url == "https://id/keys"
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(room, "fetch_key_set", fetch)
    member = MemberCredentials(
        oidc_issuer="https://id", oidc_audience="us", oidc_jwks_url="https://id/keys"
    )
    for is_refused in (True, False, False):
        member.credentials.keys.tick()
        assert reloader(member).running is not None
        await reloader(member).running
        assert member.refuses(their(member)) is is_refused
        member.now_ms += 60_000


@pytest.mark.parametrize(
    ("flags", "wrong"),
    [
        ({"oidc-issuer": "https://id"}, "needs --oidc-audience"),
        ({"oidc-issuer": "https://id", "oidc-audience": "us"}, "--oidc-jwks-file or"),
        ({"oidc-audience": "us"}, "require --oidc-issuer"),
        ({"oidc-jwks-url": "http://id/keys"}, "must use https, unless the host is"),
        ({"oidc-jwks-url": "file:/etc/passwd"}, "must use https, unless the host is"),
        ({"password-cost": "31"}, "from 10 to 20"),
    ],
)
def test_inconsistent_issuer_settings_are_rejected(flags: dict[str, str], wrong: str) -> None:
    """Inconsistent settings for an outside issuer are rejected at startup."""
    with pytest.raises(ConfigError, match=wrong):
        resolve(flags, {})


# ---------------------------------------------------------------- certificates


def test_a_certificate_maps_to_a_user_by_its_names() -> None:
    """A certificate maps to the user who lists one of its names, else to the user with its
    first."""
    member = MemberCredentials()
    member.store.user_add("ana", "", no_password=True, certificate_names=["spiffe://x/ana", "web"])
    member.store.user_add("bob", "hash")
    find = member.credentials.verify_certificate
    for names, user in (
        (("web",), "ana"),
        (("", "spiffe://x/ana"), "ana"),
        (("bob",), "bob"),
        (("bob", "web"), "ana"),
        (("", "bob"), None),
        (("eve",), None),
        ((), None),
    ):
        found = find(names)
        assert (found.user if found else None) == user
    member.store.user_set_certificates("ana", [])
    assert find(("web",)) is None


# ---------------------------------------------------------------- speed and silence


async def test_verified_tokens_are_cached(monkeypatch: pytest.MonkeyPatch) -> None:
    """A token is verified once; the cache is bounded, and is invalidated when users change."""
    from coordinator.api.login.credentials import credentials as room

    member = MemberCredentials()
    text = await member.token()
    assert member.user(text) == "ana"
    with monkeypatch.context() as patch:
        patch.setattr(jwt, "verify", lambda *args: pytest.fail("verified twice"))
        assert member.user(text) == "ana"
    member.store.user_add("new", "hash")
    assert member.user(text) == "ana"
    monkeypatch.setattr(room, "CACHED_MAX", 3)
    for number in range(10):
        member.user(await member.token(f"user {number}"))
    assert len(member.credentials._proofs) <= 3


@pytest.mark.parametrize(
    "text", ["", "x", "Basic cm9vdDpyb290", "ck_", "ck_0_x", "\u00e9.a.b", "\0"]
)
def test_malformed_credentials_are_refused(text: str) -> None:
    """Text that is not a credential of any kind is rejected."""
    assert MemberCredentials().refuses(text)


def test_refusals_do_not_quote_the_credential() -> None:
    """A refusal says why, and does not repeat the credential."""
    secret = part(b"very secret")
    for text in (f"{secret}.{secret}.{secret}", f"{secret}.1", f"ck_{'0' * 16}_{secret * 3}"):
        with pytest.raises(CredentialRefused) as refused:
            MemberCredentials().credentials.verify(text)
        assert secret not in str(refused.value)


# ---------------------------------------------------------------- renewal


async def test_no_renewal_outlasts_the_logout_of_its_login() -> None:
    """Whichever lifetime each member gives to tokens, all tokens of a login have one digest, and
    expire by the time that each of them names for a logout."""
    short = MemberCredentials(auth_token="jwt,ttl=1h")
    long = MemberCredentials(short.store, auth_token="jwt,ttl=100h")
    for first, second in ((short, long), (long, short)):
        text = await first.token()
        original = second.credentials.verify(text)
        text, _ = await second.credentials.renew(text, original)
        successor = first.credentials.verify(text)
        assert successor.token == original.token
        assert successor.last_expiry_ms == original.last_expiry_ms


async def test_a_simple_token_is_never_exchanged() -> None:
    """Even a member that issues JSON Web Tokens extends a simple token instead of replacing it."""
    simple = MemberCredentials(auth_token="simple")
    text, credentials = await simple.token(), MemberCredentials(simple.store).credentials
    assert (await credentials.renew(text, credentials.verify(text)))[0] == text
