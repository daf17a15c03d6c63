"""Planted secrets appear only where they belong."""

from __future__ import annotations

import asyncio
import gc
import hashlib
import logging
import re
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from coordinator.config import Config, display_value, resolve, setting_fields
from coordinator.wire.command import TokenKeyAdd
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.auth import Login, Reauthenticate
from tests.api.credentials.keys import private_pem, rsa_key, written
from tests.support.users import KEYS, Guarded, guarded

PLANTED = "planted-Pa55word-7f3e9c"
WRONG = "planted-wr0ng-9c7f3e"


async def everything(auth_server: Guarded, folder: Path) -> tuple[dict[str, str], list[bytes]]:
    """Use every kind of secret, well and badly.

    Returns:
        The secrets by kind, and every answer that did not have to carry one.
    """
    answers: list[bytes] = []

    async def ask(method: str, target: str, body: Any = b"", **options: Any) -> Any:
        answer = await auth_server.request(method, target, body, **options)
        answers.append(answer.body)
        return answer

    await auth_server.add_user("ana", KEYS, password=PLANTED)
    token = await auth_server.token("ana", PLANTED)
    api_key = await auth_server.request("POST", "/v1/api-keys", {"user": "ana"})
    key = api_key.json["secret"]
    await auth_server.login("ana", WRONG)
    await auth_server.login(WRONG, WRONG)
    for shown_text in (token, key, token + "x", key + "x", PLANTED):
        for target in ("/v1/kv/app/a", "/v1/users", "/v1/auth/whoami", "/v1/cluster/status"):
            await ask("GET", target, token=shown_text)
    await ask("POST", "/v1/users", {"user": "ana", "password": PLANTED})
    await ask("POST", "/v1/users", {"user": "b", "password": PLANTED, "no_such_field": 1})
    await ask("POST", "/v1/users", {"user": ["b"], "password": PLANTED})
    await ask("POST", "/v1/users", b'{"password": "' + PLANTED.encode() + b'", broken')
    await ask("PUT", "/v1/users/nobody/password", {"password": PLANTED})
    await ask("POST", "/v1/auth/init", {"password": PLANTED})
    for target in ("/metrics", "/openapi.json", "/v1/api-keys", "/v1/users/ana", "/readyz?verbose"):
        await ask("GET", target)
    await ask("GET", "/v1/cluster/blame?domain=auth")
    await ask("GET", f"/v1/kv/app/a?token={PLANTED}")
    async with auth_server.member.web_socket(greet=False) as socket:
        for body in (Login("ana", WRONG), Reauthenticate(token + "x"), Login("ana", PLANTED)):
            await socket.call(body)
        await socket.greet()
        await socket.call(auth.UserAdd("ana", PLANTED))
    (shared,) = auth_server.member.node.machine.auth.token_keys.values() or (b"",)
    secrets = {
        "password": PLANTED,
        "wrong password": WRONG,
        "token": token,
        "signature of the token": token.rpartition(".")[2],
        "API key": key,
        "secret of the API key": key.split("_", 2)[2],
        "shared secret": repr(shared)[2:-1],
    }
    return secrets, answers


def process_list() -> str:
    """Give what others on this machine see of this process."""
    import psutil

    return " ".join(psutil.Process().cmdline())


@pytest.fixture
def quiet_database() -> Iterator[None]:
    """Log as the program does at its most talkative: the driver of the database says nothing."""
    from coordinator.cli.server.log_lines import configure

    root = logging.getLogger()
    former = root.handlers[:], root.level
    configure("debug", "text")
    root.handlers[:], level = former
    yield
    root.setLevel(level)


@pytest.mark.medium
@pytest.mark.usefixtures("quiet_database")
@pytest.mark.threat("leaked-secrets")
async def test_planted_secrets_do_not_leak(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    """A secret appears in no log, response, error, metric, data file or process list.

    The exceptions: the response that issues it, and the shared secret in the replicated state.
    """
    caplog.set_level(logging.DEBUG)
    folder = tmp_path / "data"
    async with guarded(folder) as auth_server:
        secrets, answers = await everything(auth_server, folder)
        described = repr(auth_server.member.node.machine.auth.__class__) + repr(
            auth_server.member.node.config
        )
        command_line = await asyncio.to_thread(process_list)
    out, err = capfd.readouterr()
    written_down = caplog.text + out + err + described + command_line
    replies = b"\n".join(answers)
    files = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    assert b"app/" in files  # They do hold what was written.
    for kind, secret in secrets.items():
        assert secret not in written_down, kind
        assert secret.encode() not in replies, kind
        if kind != "shared secret":
            assert secret.encode() not in files, kind
    digest = hashlib.sha256(secrets["secret of the API key"].encode()).digest()
    assert digest in files


@pytest.mark.medium
@pytest.mark.usefixtures("quiet_database")
@pytest.mark.threat("leaked-secrets")
async def test_the_signing_key_does_not_leak(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, capfd: pytest.CaptureFixture[str]
) -> None:
    """The private key that signs tokens appears in no log and no response."""
    caplog.set_level(logging.DEBUG)
    pem = private_pem(rsa_key())
    file = written(tmp_path, "key.pem", pem)
    folder = tmp_path / "data"
    async with guarded(folder, auth_token=f"jwt,priv-key={file},sign-method=RS256") as auth_server:
        published = await auth_server.member.request("GET", "/v1/auth/jwks")
        assert set(published.json["keys"][0]) == {"alg", "e", "kid", "kty", "n", "use"}
        await auth_server.request("GET", "/v1/users", token=auth_server.root + "x")
    out, err = capfd.readouterr()
    files = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
    private = rsa_key().private_numbers()
    lines = [line for line in pem.decode().splitlines() if "-----" not in line]
    for text in (*lines, str(private.d), f"{private.d:x}"):
        assert text not in caplog.text + out + err + published.body.decode()
        assert text.encode() not in files


@pytest.mark.medium
async def test_data_files_are_private(tmp_path: Path) -> None:
    """Only the owner can access the data directory: files are 0600, folders 0700."""
    folder = tmp_path / "data"
    async with guarded(folder) as auth_server:
        await auth_server.add_user("ana", KEYS)
        snapshot = await auth_server.request("GET", "/v1/maintenance/snapshot")
        assert snapshot.status == 200
        for path in (folder, *folder.rglob("*")):
            mode = stat.S_IMODE(path.stat().st_mode)
            assert mode == (0o700 if path.is_dir() else 0o600), (path, oct(mode))


@pytest.mark.parametrize(
    "body",
    [
        Login("ana", PLANTED),
        Reauthenticate(PLANTED),
        auth.AuthInit(PLANTED, PLANTED),
        auth.UserAdd("ana", PLANTED, password_hash=PLANTED),
        auth.UserChangePassword("ana", PLANTED, PLANTED),
        auth.ApiKeyCreate("ana", secret=PLANTED, secret_hash=PLANTED.encode()),
        auth.ApiKeyCreateResult(1, PLANTED),
        auth.LoginResult(PLANTED, "ana"),
        TokenKeyAdd("name", PLANTED.encode()),
    ],
    ids=lambda body: type(body).__name__,
)
def test_struct_reprs_redact_secrets(body: Any) -> None:
    """The repr and str of a struct show that it has a secret, but not its value."""
    assert PLANTED not in f"{body!r} {body} {[body]} { ({'a': body}) }"
    assert "***" in repr(body)


def test_secret_settings_are_redacted() -> None:
    """A secret setting is hidden in the repr of the settings and wherever they are displayed."""
    flags = {"initial-cluster-token": PLANTED}
    config = resolve(flags, {})
    assert PLANTED not in repr(config)
    assert display_value(config, "initial-cluster-token") == "***"
    named = {flag for flag in setting_fields() if re.search(r"password|secret|token", flag)}
    open_ones = {"password-cost", "auth-token"}
    for flag in named - open_ones:
        assert setting_fields()[flag].metadata["is_secret"], flag


@pytest.mark.medium
async def test_no_password_stays_in_memory(tmp_path: Path) -> None:
    """After a user is created and has logged in, no string in this process is its password."""
    password = "".join(("planted-", "in-memory-", "4d2a"))
    async with guarded(tmp_path / "data") as auth_server:
        await auth_server.add_user("ana", KEYS, password=password)
        await auth_server.token("ana", password)
        gc.collect()
        mine = {id(password)}
        held = [
            one
            for found in gc.get_objects()
            if isinstance(found, dict | list | tuple)
            for one in (found.values() if isinstance(found, dict) else found)
            if isinstance(one, str) and one == password and id(one) not in mine
        ]
        assert held == []


def test_a_key_passed_instead_of_its_path_is_not_logged() -> None:
    """A key that is passed in place of its file's path does not appear in the log."""
    from coordinator.config import ConfigError

    with pytest.raises(ConfigError) as refused:
        resolve({"auth-token": f"jwt,secret={PLANTED}"}, {})
    assert PLANTED not in str(refused.value)
    assert isinstance(Config(), Config)
