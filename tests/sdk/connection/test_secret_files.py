"""Clients follow the files that hold their secrets."""

import argparse
import asyncio
import os
import re

import pytest

from coordinator.cli import global_flags
from coordinator_sdk import (
    Client,
    ConnectionLost,
    Password,
    PermissionDenied,
    Token,
    Unauthenticated,
)
from coordinator_sdk._connection.identity import CredentialProvider
from coordinator_sdk.credentials import credential_of
from coordinator_sdk.protocol.auth import PERMISSION_DENIED, Login, Reauthenticate
from coordinator_sdk.testing import running

SECRET = "hunter2-and-more"


@pytest.mark.parametrize("kind", ["API_KEY", "PASSWORD"])
@pytest.mark.parametrize("prefix", ["COORDINATOR", "COORDCTL"])
async def test_the_last_readable_secret_is_used(prefix, kind, tmp_path, monkeypatch):
    """An empty or missing file leaves the secret unchanged, in the SDK and in coordctl."""
    file = tmp_path / "secret"
    file.write_text("old\n")
    environment = {f"{prefix}_USER": "ada", f"{prefix}_{kind}_FILE": str(file)}
    with monkeypatch.context() as patch:
        patch.setattr(os, "environ", environment)
        of_coordctl, _ = global_flags.credential_of(global_flags.Settings(argparse.Namespace()))
    provider = CredentialProvider(credential_of(environment) or of_coordctl, lambda: 0)
    expected = Login("ada", "new") if kind == "PASSWORD" else Reauthenticate("new")
    for text in ("new\n", ""):
        file.write_text(text)
        assert await provider.proof(0) == expected
    file.unlink()
    assert await provider.proof(0) == expected


@pytest.mark.medium
@pytest.mark.process
@pytest.mark.own_authentication
async def test_locks_survive_a_rotation(tmp_path):
    """A key is replaced before its revocation, and a password only after it was rejected."""
    file = tmp_path / "secret"
    with running(options=["--password-cost", "10"]) as server:
        async with Client(server.url) as anonymous:
            await anonymous.auth.init(SECRET)
        async with Client(server.url, auth=Password("root", SECRET)) as root:
            old, new = [await root.auth.create_key("root") for _ in range(2)]
            file.write_text(old.secret)
            auth = credential_of({"COORDINATOR_API_KEY_FILE": str(file)})
            async with (
                Client(server.url, auth=auth) as client,
                client.locks.lock("a", ttl=60) as lock,
            ):
                file.write_text(new.secret)
                await root.auth.revoke_key(old.key)
                await client.kv.put("a", "1", guard=lock)

            file.write_text(SECRET)
            auth = credential_of(
                {"COORDINATOR_USER": "root", "COORDINATOR_PASSWORD_FILE": str(file)}
            )
            async with (
                Client(server.url, auth=auth) as client,
                client.locks.lock("a", ttl=60) as lock,
            ):
                await root.auth.change_password("root", SECRET * 2, current_password=SECRET)
                client._connection.abort(ConnectionLost("the member restarts"))
                with pytest.raises(Unauthenticated, match=re.escape(str(file))):
                    await client.kv.get("a")
                file.write_text(SECRET * 2)
                async with asyncio.timeout(30):
                    while not client.connected:  # It must reconnect without a call of its own.
                        await root.kv.get("a")
                await client.kv.put("a", "2", guard=lock)


async def test_streams_wait_only_for_a_password_file_that_lags(tmp_path):
    """A missing permission and a fixed secret end a stream at once."""
    file = tmp_path / "secret"
    file.write_text("old")
    auth = credential_of({"COORDINATOR_USER": "ada", "COORDINATOR_PASSWORD_FILE": str(file)})
    provider = CredentialProvider(auth, lambda: 0)
    await provider.proof(0)
    revoked = PermissionDenied(PERMISSION_DENIED)
    assert provider.rotation_pause(revoked)
    file.write_text("new")
    assert provider.rotation_pause(revoked) == 0
    assert provider.rotation_pause(PermissionDenied(f"{PERMISSION_DENIED}: needs kv:read")) is None
    assert CredentialProvider(Password("ada", "old"), lambda: 0).rotation_pause(revoked) is None


@pytest.mark.medium
@pytest.mark.process
@pytest.mark.own_authentication
@pytest.mark.parametrize("kind", ["API_KEY", "TOKEN", "PASSWORD", "function"])
async def test_streams_survive_a_rotation_but_not_a_revocation(kind, tmp_path):
    """A watch and a queued acquire resume if there is a new secret, and only then."""
    file = tmp_path / "secret"
    with running(options=["--password-cost", "10"]) as server:
        async with Client(server.url) as anonymous:
            await anonymous.auth.init(SECRET)
        async with Client(server.url, auth=Password("root", SECRET)) as root, asyncio.timeout(50):
            keys = [await root.auth.create_key("root") for _ in range(2)]
            passwords = [SECRET, SECRET * 2, SECRET * 3]
            secrets = passwords if kind == "PASSWORD" else [key.secret for key in keys]

            async def revoke(index):
                if kind == "PASSWORD":
                    await root.auth.change_password(
                        "root", passwords[index + 1], current_password=passwords[index]
                    )
                else:
                    await root.auth.revoke_key(keys[index].key)

            file.write_text(secrets[0])
            environment = {"COORDINATOR_USER": "root", f"COORDINATOR_{kind}_FILE": str(file)}
            auth = Token(file.read_text) if kind == "function" else credential_of(environment)
            async with Client(server.url, auth=auth) as client, client.kv.watch("a") as watch:
                lock = client.locks.lock("a", ttl=600)
                async with root.locks.lock("a", ttl=600):
                    waiter = asyncio.ensure_future(lock.acquire())
                    streams = client._connection.protocol_state._streams
                    while not any(getattr(one, "has_ticket", False) for one in streams.values()):
                        await root.kv.get("a")
                    opened = set(streams)
                    file.write_text(secrets[1])
                    await revoke(0)
                    while opened <= set(streams):
                        await root.kv.get("a")
                    await root.kv.put("a", "1")
                    await anext(watch)
                await waiter
                await lock.release()

                opened = set(streams)
                if kind == "function":
                    file.unlink()  # The function raises from now on.
                await revoke(1)
                while opened & set(streams):
                    await root.kv.get("a")
                await root.kv.put("a", "2")
                with pytest.raises(PermissionDenied):
                    await anext(watch)
                if kind == "function":
                    file.write_text(secrets[1])  # Closing need not wait for a token.
