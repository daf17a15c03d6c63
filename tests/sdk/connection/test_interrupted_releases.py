"""A lock is freed even if the first attempt to release it fails after its caller has moved on."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import patch

import pytest

from coordinator_sdk import ApiKey, Client, Unauthenticated
from coordinator_sdk._parts.release_retry import _Release
from coordinator_sdk.credentials import credential_of
from tests.sdk.connection.applications.faults import USER
from tests.sdk.connection.applications.run import create_users
from tests.sdk.connection.real_member import URL, RealMember, play

pytestmark = [pytest.mark.medium, pytest.mark.own_authentication]


def test_a_release_is_retried_after_a_late_secret_rotation(tmp_path: Path) -> None:
    key_file = tmp_path / "key"

    async def scene(member: RealMember) -> None:
        async with Client(URL) as anonymous:
            root_key = await create_users(anonymous)
        async with Client(URL, auth=root_key) as root:
            key = await root.auth.create_key(USER)
            key_file.write_text(key.secret)
            credential = credential_of({"COORDINATOR_API_KEY_FILE": str(key_file)})
            async with Client(URL, auth=credential) as client:
                lock = await client.locks.lock("a", ttl=60).acquire()
                await root.auth.revoke_key(key.key)
                with pytest.raises(Unauthenticated):
                    await lock.release()
                key_file.write_text((await root.auth.create_key(USER)).secret)
                assert (await root.locks.lock("a").acquire(timeout=15)).held

    play(scene, seed=1)


def test_a_release_is_not_retried_once_a_revocation_has_ended_the_session() -> None:
    async def scene(member: RealMember) -> None:
        async with Client(URL) as anonymous:
            root_key = await create_users(anonymous)
        async with Client(URL, auth=root_key) as root:
            key = await root.auth.create_key(USER)
            async with Client(URL, auth=ApiKey(key.secret)) as client:
                lock = await client.locks.lock("a").acquire()
                await root.auth.revoke_key(key.key)
                await lock.lost.wait()
                await asyncio.sleep(20)
                with patch.object(_Release, "_resend") as resend:
                    await asyncio.sleep(30)
                resend.assert_not_called()

    play(scene, seed=1)


def test_a_cancelled_release_frees_a_lock_whose_sharing_was_not_confirmed() -> None:
    async def scene(member: RealMember) -> None:
        async with Client(URL) as client:
            lock = await client.locks.lock("a").acquire()
            for call in (lock.share, lock.release):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(call(), 0.0001)  # Sent, but not answered.
            assert (await client.locks.lock("a").acquire(timeout=15)).held

    play(scene, seed=1)
