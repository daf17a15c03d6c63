"""An operator renames, deletes or truncates the files of members that a supervisor restarts."""

import asyncio
import json
import os
import shutil
from contextlib import asynccontextmanager

import httpx
import pytest

from coordinator.storage.backup import verify_backup
from coordinator_sdk import Client, Password
from tests.support.ctl import Ctl
from tests.support.processes import START_SECONDS, leader_of, running, start
from tests.support.waiting import poll, until

pytestmark = pytest.mark.slow

PASSWORD = "a long password for root"


def rename(member):
    member.data_dir.rename(member.data_dir.with_suffix(".moved"))


def delete(member):
    rename(member)  # The member may create a file during a recursive removal.
    shutil.rmtree(member.data_dir.with_suffix(".moved"))


def truncate(member):
    for segment in member.data_dir.glob("log/*.log"):
        os.truncate(segment, 0)


@asynccontextmanager
async def supervised(cluster):
    """Restart the members that exit, and yield the list of those."""
    restarted = []

    async def restart_exited():
        for member in cluster.members:
            if not member.is_running:
                restarted.append(member.name)
                member.spawn()

    supervisor = asyncio.create_task(poll(restart_exited))
    try:
        yield restarted
    finally:
        supervisor.cancel()


async def coordctl(member, *arguments):
    login = ("--user", f"root:{PASSWORD}")
    return await asyncio.to_thread(Ctl(member.url).run, *login, *arguments)


async def status_of(member, path, method="GET", **options):
    async with httpx.AsyncClient(timeout=START_SECONDS, verify=False) as http:
        return (await http.request(method, member.url + path, **options)).status_code


async def until_out_of_service(member):
    async def has_noticed():
        async with httpx.AsyncClient(verify=False) as http:
            metrics = await http.get(f"{member.url}/metrics")
        return 'coordinator_not_serving{cause="lost_files"} 1' in metrics.text

    await poll(has_noticed, deadline=START_SECONDS)


async def next_token(client):
    async with client.locks.lock("job") as lock:
        return lock.token


async def replace(member, client):
    (old,) = [each for each in await client.cluster.members() if each.name == member.name]
    await client.cluster.remove_member(old.member)
    member.kill()
    shutil.rmtree(member.data_dir, ignore_errors=True)
    await client.cluster.add_member([member.peer_url])
    member.options[-1] = "existing"
    await start(member)


async def save_and_restore(cluster):
    backups = []
    for member in cluster.members:
        file = str(member.data_dir.with_suffix(".backup"))
        saved = await coordctl(member, "snapshot", "save", file, "-w", "json")
        assert saved.returncode == 0, saved.stderr
        assert json.loads(saved.stdout)["endpoint"] == member.url
        backups.append((verify_backup(file).applied_index, file))
    cluster.kill()
    peers = ",".join(f"{each.name}={each.peer_url}" for each in cluster.members)
    for member in cluster.members:
        shutil.rmtree(member.data_dir, ignore_errors=True)
        restored = await coordctl(
            member,
            *("snapshot", "restore", max(backups)[1], "--data-dir", str(member.data_dir)),
            *("--name", member.name, "--initial-cluster", peers),
            *("--initial-advertise-peer-urls", member.peer_url),
        )
        assert restored.returncode == 0, restored.stderr
        member.options.append("--skip-recovery-wait")


@pytest.mark.parametrize("slip", [rename, delete, truncate])
@pytest.mark.parametrize(("size", "affected"), [(1, 1), (3, 1), (3, 3)])
async def test_following_the_advice_recovers_the_data(tmp_path, slip, size, affected):
    """No member exits or accepts a write, and the keys, users and order of tokens survive."""
    async with running(tmp_path, size) as cluster:
        leader = await leader_of(cluster)
        victims = cluster.members if affected == size else [leader]
        async with Client(cluster.url) as client:
            await client.auth.init(PASSWORD)
        async with Client(leader.url, auth=Password("root", PASSWORD)) as client:
            await client.kv.put("key", "kept")
            token = await next_token(client)
            as_root = dict(client._connection.credentials.headers())
            async with supervised(cluster) as restarted:
                for member in victims:
                    slip(member)
                for member in victims:
                    await until_out_of_service(member)
                    assert await status_of(member, "/readyz") == 503
                    assert await status_of(member, "/livez") == 200
                    assert await status_of(member, "/v1/kv/key", "PUT", headers=as_root) == 503
                    assert await status_of(member, "/v1/maintenance/snapshot") == 401
                    assert f"{member.data_dir}/log/0" in member.log.read_text()
                doctor = await coordctl(leader, "doctor")
                assert doctor.returncode == 1
                assert f"{leader.data_dir}/log/0" in doctor.stdout
                if affected < size:
                    token = await next_token(client)
                    assert client.endpoint != leader.url
                    stale = await status_of(leader, "/v1/maintenance/snapshot", headers=as_root)
                    assert stale == 503
                if slip is rename:
                    for member in victims:
                        member.data_dir.with_suffix(".moved").rename(member.data_dir)
                    for member in victims:
                        await asyncio.to_thread(member.wait_until_ready, START_SECONDS)
                    token = await next_token(client)
                assert restarted == []
            if slip is rename:
                cluster.kill()
            elif affected < size:
                await replace(leader, client)
            else:
                await save_and_restore(cluster)
            await asyncio.to_thread(cluster.start, START_SECONDS)

        assert await status_of(leader, "/v1/kv/key") == 401
        async with Client(leader.url, auth=Password("root", PASSWORD)) as client:
            assert (await client.kv.get("key")).value == b"kept"
            assert await next_token(client) > token


async def test_a_member_without_its_files_is_no_part_of_a_majority(tmp_path):
    """With another member down, the leader commits nothing, and no stale backup is handed out."""
    async with running(tmp_path) as cluster:
        leader = await leader_of(cluster)
        victim, other = [member for member in cluster.members if member is not leader]
        rename(victim)
        await until_out_of_service(victim)
        async with Client(leader.url) as client:
            await client.auth.add_role("changes-no-revision")
        other.kill()
        before = leader.status(START_SECONDS)["revision"]
        assert await status_of(leader, "/v1/kv/key", "PUT") >= 500
        assert leader.status(START_SECONDS)["revision"] == before
        await until(lambda: leader.status(START_SECONDS)["role"] != "leader", interval=0.1)
        assert await status_of(victim, "/v1/maintenance/snapshot") == 503


async def test_an_affected_peer_with_newer_data_blocks_no_backup(tmp_path):
    """The members lose their files one after another, and even the first can still be saved."""
    async with running(tmp_path) as cluster:
        leader = await leader_of(cluster)
        first, second = [member for member in cluster.members if member is not leader]
        rename(first)
        await until_out_of_service(first)
        async with Client(leader.url) as client:
            await client.kv.put("key", "newer")

        async def backup_has_status(expected):
            return await status_of(first, "/v1/maintenance/snapshot") == expected

        await poll(lambda: backup_has_status(503), deadline=START_SECONDS)
        rename(second)
        rename(leader)
        await poll(lambda: backup_has_status(200), deadline=START_SECONDS)


async def test_a_backup_with_all_endpoints_needs_only_its_own_permission(tmp_path):
    """It comes from an intact member while there is one, and is still rescued afterward."""
    async with running(tmp_path) as cluster:
        first, *others = cluster.members
        async with Client(cluster.url) as client:
            await client.auth.init(PASSWORD)
        for command in (
            ("role", "add", "backup"),
            ("role", "grant-permission", "backup", "backup:save"),
            ("user", "add", f"backup:{PASSWORD}"),
            ("user", "grant-role", "backup", "backup"),
        ):
            assert (await coordctl(first, *command)).returncode == 0

        async def source_of_backup():
            words = ("snapshot", "save", str(tmp_path / "backup"), "-w", "json")
            login = ("--user", f"backup:{PASSWORD}")
            saved = await asyncio.to_thread(Ctl(cluster.url).run, *login, *words)
            assert saved.returncode == 0, saved.stderr
            return json.loads(saved.stdout)["endpoint"], bool(saved.stderr)

        rename(first)
        await until_out_of_service(first)
        assert (await coordctl(others[0], "put", "key", "newer")).returncode == 0
        assert await source_of_backup() in [(member.url, False) for member in others]
        for member in others:
            rename(member)
            await until_out_of_service(member)

        async def is_rescuable():
            file = str(tmp_path / "rescued")
            return (await coordctl(first, "snapshot", "save", file)).returncode == 0

        await poll(is_rescuable, deadline=START_SECONDS)
        assert await source_of_backup() == (first.url, True)


async def test_a_rolling_restart_does_not_wait_for_lost_files(tmp_path):
    """Waiting cannot help, so the command fails without using its timeout."""
    async with running(tmp_path, 1) as cluster:
        (member,) = cluster.members
        rename(member)
        await until_out_of_service(member)
        ctl = Ctl(member.url)
        try:
            upgrade = ctl.start("upgrade", "--all", "--within=1h", "--restart", "echo restarted")
            await until(lambda: upgrade.stderr, interval=0.1, deadline=START_SECONDS)
            assert (await asyncio.to_thread(upgrade.ends), upgrade.stdout) == (1, "")
        finally:
            ctl.end()
