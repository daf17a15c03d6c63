"""The hash chain does not depend on whether a member has restarted."""

import pytest

from coordinator.testing import EmbeddedMember
from coordinator_sdk import Client

USERS = ("zoe", "ana", "max")


@pytest.mark.medium
@pytest.mark.parametrize("deleted", ["role", "user"])
async def test_a_deletion_that_changes_several_records_is_hashed_alike(tmp_path, deleted):
    """Tables are loaded in another order than that of creation; the replay has the same chain."""
    options = ["--data-dir", str(tmp_path), "--listen-client-urls", "http://127.0.0.1:0"]
    options += ["--listen-peer-urls", "http://127.0.0.1:0"]
    member = EmbeddedMember(options)
    async with Client(f"http://127.0.0.1:{await member.start()}") as client:
        await client.auth.add_role("team")
        for user in USERS:
            await client.auth.add_user(user, no_password=True)
            await client.auth.grant_role(user, "team")
        for _ in range(8):
            await client.auth.create_key("ana")
        await member.node._persistence.flush()
        member.node._persistence.collect = member.node._persistence.tick = lambda: None  # type: ignore[method-assign]
        await (
            client.auth.delete_role("team") if deleted == "role" else client.auth.delete_user("ana")
        )
    before = member.node.machine
    await member.kill()
    restarted = EmbeddedMember(options)
    await restarted.start()
    try:
        assert restarted.node.machine.first_chain < before.index
        assert restarted.node.machine.chain_at(before.index) == before.chain
    finally:
        await restarted.stop()
