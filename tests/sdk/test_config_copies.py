"""The copy of a configuration on disk, when another cluster has replaced the one that had it."""

from __future__ import annotations

import shutil
from dataclasses import dataclass

import pytest

from coordinator.all_domains import apis
from coordinator_sdk import Client, ConnectFailed, PermissionDenied
from coordinator_sdk._connection.connection import ClusterConnection
from coordinator_sdk.config._document import DocumentKeys
from coordinator_sdk.protocol.kv import Range
from coordinator_sdk.testing import free_port
from tests.support.member import running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


@dataclass
class Plain:
    max_items: int = 50


def serving(folder, port):
    """Run a member at a fixed URL, because the name of a copy's file depends on the endpoints."""
    urls = (f"http://127.0.0.1:{port}",)
    return running(folder, domains=apis(), listen_client_urls=urls, advertise_client_urls=urls)


async def start_program(member, disk):
    async with Client(member.url) as client, client.config.follow("shop", Plain, disk=disk) as it:
        return it.value


@pytest.mark.parametrize("is_running", [False, True])
async def test_an_empty_cluster_does_not_erase_the_last_copy(tmp_path, fast, is_running):
    port, disk = free_port(), tmp_path / "copies"
    async with serving(tmp_path / "old", port) as member:
        client = Client(member.url, retry=fast)
        await client.connect()
        await client.config.put("shop", {"max_items": 3})
        config = await client.config.follow("shop", Plain, disk=disk)
        if not is_running:
            await config.close()
    async with serving(tmp_path / "new", port) as member:
        if is_running:
            await until(lambda: config.error is not None)
        await config.close()
        await client.close()
        assert [await start_program(member, disk) for _ in range(3)] == [Plain(3)] * 3

        async with Client(member.url) as operator:
            await operator.config.put("shop", {"max_items": 3})
            assert await start_program(member, disk) == Plain(3)
            await operator.config.delete("shop")
        assert await start_program(member, disk) == Plain()


async def test_a_saved_version_of_unknown_origin_is_kept(tmp_path, monkeypatch):
    """Releases before 0.13.0 did not record which cluster had the document."""
    keep, disk = DocumentKeys.keep, tmp_path / "copies"
    async with serving(tmp_path / "data", free_port()) as member, Client(member.url) as client:
        await client.config.put("shop", {"max_items": 3})
        with monkeypatch.context() as older:
            older.setattr(DocumentKeys, "keep", lambda *arguments: keep(*arguments[:-1], 0))
            async with client.config.follow("shop", Plain, disk=disk) as config:
                await client.config.delete("shop")
                await until(lambda: config.error is not None)
        assert await start_program(member, disk) == Plain(3)


async def test_a_cluster_that_went_back_does_not_erase_the_last_copy(tmp_path):
    """It has the same id, as does one that is emptied and started with the same flags."""
    port, disk = free_port(), tmp_path / "copies"
    async with serving(tmp_path / "old", port):
        pass
    shutil.copytree(tmp_path / "old", tmp_path / "earlier")
    async with serving(tmp_path / "old", port) as member, Client(member.url) as operator:
        for max_items in range(1, 21):
            await operator.config.put("shop", {"max_items": max_items})
        assert await start_program(member, disk) == Plain(20)
    async with serving(tmp_path / "earlier", port) as member:
        assert [await start_program(member, disk) for _ in range(2)] == [Plain(20)] * 2


@pytest.mark.parametrize("is_compacted", [False, True])
async def test_an_emptied_cluster_that_has_caught_up_does_not_erase_it(tmp_path, is_compacted):
    """It has the same id, and other programs have taken it past the document's revision."""
    port, disk = free_port(), tmp_path / "copies"
    async with serving(tmp_path / "old", port):
        pass
    shutil.copytree(tmp_path / "old", tmp_path / "emptied")
    async with serving(tmp_path / "old", port) as member, Client(member.url) as operator:
        await operator.config.put("shop", {"max_items": 3})
        assert await start_program(member, disk) == Plain(3)
    async with serving(tmp_path / "emptied", port) as member, Client(member.url) as other:
        for _ in range(20):
            await other.kv.put("other", "")
        if is_compacted:
            await other.kv.compact(other.revision)
        assert [await start_program(member, disk) for _ in range(2)] == [Plain(3)] * 2


@pytest.mark.parametrize("refusal", [PermissionDenied, ConnectFailed])
async def test_the_copy_stays_if_the_history_cannot_be_read(tmp_path, monkeypatch, refusal):
    call, disk = ClusterConnection.call, tmp_path / "copies"

    def refuse_history(link, body, limit=None):
        if isinstance(body, Range) and body.revision == saved.revision:
            raise refusal("refused")
        return call(link, body, limit)

    async with serving(tmp_path / "data", free_port()) as member, Client(member.url) as operator:
        await operator.config.put("shop", {"max_items": 3})
        saved = await operator.config.get("shop")
        assert await start_program(member, disk) == Plain(3)
        await operator.config.delete("shop")
        with monkeypatch.context() as patch:
            patch.setattr(ClusterConnection, "call", refuse_history)
            assert await start_program(member, disk) == Plain(3)
        assert await start_program(member, disk) == Plain()


async def test_a_deletion_counts_although_the_document_is_older_than_the_history(tmp_path):
    disk = tmp_path / "copies"
    async with serving(tmp_path / "data", free_port()) as member, Client(member.url) as operator:
        await operator.config.put("shop", {"max_items": 3})
        assert await start_program(member, disk) == Plain(3)
        for _ in range(3):
            await operator.kv.put("other", "")
        await operator.kv.compact(operator.revision)
        await operator.config.delete("shop")
        assert await start_program(member, disk) == Plain()
