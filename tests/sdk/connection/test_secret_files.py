"""Clients follow the files that hold their secrets."""

import argparse
import asyncio
import os

import pytest

from coordinator.cli import global_flags
from coordinator_sdk import Client, ConnectionLost, Password, Unauthenticated
from coordinator_sdk._connection.identity import CredentialProvider
from coordinator_sdk.credentials import credential_of
from coordinator_sdk.protocol.auth import Login, Reauthenticate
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
                client._link.abort(ConnectionLost("the member restarts"))
                with pytest.raises(Unauthenticated):
                    await client.kv.get("a")
                file.write_text(SECRET * 2)
                async with asyncio.timeout(30):
                    while not client.connected:  # It must reconnect without a call of its own.
                        await root.kv.get("a")
                await client.kv.put("a", "2", guard=lock)
