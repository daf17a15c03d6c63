"""The current program opens everything that a released version has stored."""

from __future__ import annotations

import json
import sqlite3
import time
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec

from coordinator.storage.backup import verify_restorable
from coordinator.wire.command import FORMAT
from coordinator_sdk.testing import CoordinatorProcess
from tests.releases.answers import ask, missing
from tests.releases.released import Release, run_quickly, today
from tests.support.processes import START_SECONDS

COORDCTL = ("-c", "from coordinator.cli.coordctl import main; raise SystemExit(main())")
KEYS = "/v1/kv?prefix="
MESSAGES = "/v1/topics/kept.a/messages"
HISTORY = "/v1/kv?prefix=&revision={}"
SAME = (KEYS, HISTORY, "/v1/topics", MESSAGES)
ALIKE = ("/v1/leases", "/v1/services", "/v1/locks", "/v1/cluster/members", "/v1/users")
"""These tell how much time is left, too."""
SAME_SINCE_8 = ("/v1/retention-rules", "/v1/roles/visitors")
SINCE = {
    2: ("/v1/jobs", "/v1/schedules"),
    3: ("/v1/latches", "/v1/latches/kept", "/v1/limits"),
    4: ("/v1/services/probed/instances?statuses=*",),
    5: (
        *("/v1/consumers", "/v1/consumers/kept/positions", "/v1/consumers/kept/dead"),
        *("/v1/messages/planned", "/v1/cluster/grants?domain=locks&name=kept"),
    ),
    8: SAME_SINCE_8,
}
"""More of these, by the format that they came with."""

FILL = """
import asyncio, sys
from coordinator_sdk import Client

async def work():
    return {"rows": 7}

async def write(client, number):
    await client.kv.put(f"kept/{number % 50}", str(number).encode() * 20)
    await client.topics.publish("kept.a", str(number).encode())

async def main():
    async with Client(sys.argv[1]) as client:
        for first in range(int(sys.argv[2]), int(sys.argv[3]), 20):
            await write(client, first)
            await asyncio.gather(*(write(client, first + more) for more in range(1, 20)))
        await client.kv.delete("kept/7")
        lease = await client.leases.grant(600, keepalive=False)
        await client.kv.put("leased", b"1", lease=lease)
        if int(sys.argv[4]) >= 2:
            await client.jobs.once("kept", work)
            client.schedules.every("7d", "kept")(work)
            await client.schedules.ready()
        if int(sys.argv[4]) >= 3:
            await client.groups.latch("kept", ["a", "b"]).arrive("a")
            await client.limits.resize("kept", 90, per=60)
        if int(sys.argv[4]) >= 4:
            await client.config.put("kept", {"max_items": 30}, reason="more")
            await client.config.put("kept", {"max_items": 40}, share=10)
        if int(sys.argv[4]) >= 5:
            await client.topics.publish("kept.once", b"1", id="once")
            await client.topics.publish("kept.later", b"1", id="later", delay=90_000)
            await client.locks.lock("kept", owner="me").txn(success=[])
            async with client.locks.lock("kept", owner="me"):
                pass
            async with client.topics.consume("kept.a", group="kept", tries=1, hold=True) as group:
                async with await anext(group) as message:
                    message.put("handled", message.payload)
                await (await anext(group)).reject("no such customer")
        if int(sys.argv[4]) >= 8 and not await client.topics.rules():
            await client.topics.set_rule("ruled.>", max_messages=3, max_idle=90_000)
            await client.topics.publish("ruled.a", b"1")
            await client.auth.add_role("visitors")
            await client.auth.allow("visitors", "topic:read", "default", "users.{user}")

asyncio.run(main())
"""


def contents(url: str, release: Release) -> dict[str, Any]:
    """Everything that lasts, as a server shows it."""
    later = [path for format, paths in SINCE.items() if format <= release.format for path in paths]
    early = ask(url, "GET", "/v1/cluster/status")[1].get("origin", 0) + 5
    found = {path: ask(url, "GET", path.format(early)) for path in (*SAME, *ALIKE, *later)}
    assert [path for path in (*SAME, *(found.keys() & SAME_SINCE_8)) if found[path][0] != 200] == []
    return found


def stored_meta(data: Path, name: str, default: Any) -> Any:
    """Return a value that a running member has saved in its state database."""
    (path,) = data.rglob("state.db")
    with closing(sqlite3.connect(f"{path.as_uri()}?mode=ro", uri=True)) as database:
        row = database.execute("SELECT value FROM meta WHERE name = ?", (name,)).fetchone()
    return default if row is None else msgspec.msgpack.decode(row[0])


def without_new_fields(answer: Any, earlier: Any) -> Any:
    """Return an answer with only the fields that an earlier one has, at every depth."""
    if isinstance(answer, dict) and isinstance(earlier, dict):
        shared = answer.keys() & earlier.keys()
        return {name: without_new_fields(answer[name], earlier[name]) for name in shared}
    if isinstance(answer, list) and isinstance(earlier, list) and len(answer) == len(earlier):
        return list(map(without_new_fields, answer, earlier))
    return answer


def check(release: Release, before: dict[str, Any], after: dict[str, Any]) -> None:
    """Compare what two servers show; of one format, they show the same numbers."""
    for path in (*SAME, *(before.keys() & SAME_SINCE_8)):
        status, answer = after[path]
        assert (status, without_new_fields(answer, before[path][1])) == before[path]
    for path in before.keys() - set(SAME):
        answer, later = (list(answers[path]) for answers in (before, after))
        differences = missing(answer, later, path, exact=release.can_return)
        assert not differences, differences


def fill(release: Release, server: CoordinatorProcess, first: int, end: int) -> None:
    """Have a program of the release write, in rounds of 20 numbers."""
    done = release.run_quickly("-c", FILL, server.url, str(first), str(end), str(release.format))
    assert done.returncode == 0, done.stderr
    if release.format >= 4:
        register_probed(server)


def register_probed(server: CoordinatorProcess) -> None:
    """Register a server as an instance that it probes itself, for longer than a test takes."""
    session = ask(server.url, "POST", "/v1/sessions", b'{"ttl_ms": 600000}')[1]["session"]
    probe = {"kind": "http", "target": "/livez", "every_ms": 1000}
    probe["failures"] = 100  # A slow restart of the server must not change its status.
    instance = {"session": session, "instance": "one", "address": "127.0.0.1", "port": server.port}
    body = json.dumps(instance | {"probe": probe}).encode()
    status, answer = ask(server.url, "POST", "/v1/services/probed/instances", body)
    assert status < 300, answer


def check_once(server: CoordinatorProcess) -> None:
    """A message that was published before, with its id, is not published again."""
    message = b'{"payload": "1", "id": "once"}'
    status, answer = ask(server.url, "POST", "/v1/topics/kept.once/messages", message)
    assert (status, answer["sequence"], answer["changed"]) == (201, 1, False)


def scheduled_backup(server: CoordinatorProcess) -> tuple[str, int]:
    """Wait for the first backup that a server makes by itself; gives its name, and how many there
    are."""
    while not (backup := server.status(START_SECONDS)["backup"])["kept"]:
        time.sleep(0.02)
    return backup["file"], backup["kept"]


def open_stored_data(release: Release, tmp_path: Path) -> None:
    """State database, log and history of a released member are all there, whether it was stopped or
    killed. The released program opens the directory again if it knows today's format; otherwise it
    refuses, and says why. Scheduled backups go on where they were. A backup that the member made
    along the way is restored as well."""
    server = CoordinatorProcess(tmp_path / "data", options=release.options)
    if release.format >= 5:
        server.options += ["--backup-dir", str(tmp_path / "backups")]
    release.take(server)
    server.start()
    backup = scheduled_backup(server) if release.format >= 5 else None
    fill(release, server, 0, 200)
    earlier = ask(server.url, "GET", KEYS)[1]
    server.stop()
    server.start()
    fill(release, server, 200, 220)
    check_backup(release, server, earlier, tmp_path)
    fill(release, server, 220, 400)
    before = contents(server.url, release)
    server.kill()  # The last entries are in the log alone.
    today(server)
    server.start()
    check(release, before, contents(server.url, release))
    assert server.status(START_SECONDS)["format"] == FORMAT
    if release.format >= 5:
        check_once(server)
        assert scheduled_backup(server) == backup
    server.stop()
    server.start()
    check(release, before, contents(server.url, release))
    server.stop()
    release.take(server)
    if release.can_return:
        server.start()
        check(release, before, contents(server.url, release))
        server.stop()
        return
    server.spawn()
    assert server.wait_until_ended() != 0
    assert f"revision format {FORMAT}, {release.format_refusal}" in server.output()


def check_backup(
    release: Release, source: CoordinatorProcess, earlier: dict[str, Any], tmp_path: Path
) -> None:
    """A backup made by a released member is restored by today's program, and so are the keys of an
    earlier revision in it."""
    backup = tmp_path / "backup"
    before = contents(source.url, release)
    done = release.run_quickly(
        *COORDCTL, "--endpoints", source.url, "snapshot", "save", str(backup)
    )
    assert done.returncode == 0, done.stderr
    with restored(backup, tmp_path / "restored") as server:
        keys = ask(server.url, "GET", KEYS)[1]
        messages = ask(server.url, "GET", MESSAGES)[1]["messages"]
    assert _kept(keys) == _kept(before[KEYS][1])
    assert [one["payload"] for one in messages] == [
        one["payload"] for one in before[MESSAGES][1]["messages"]
    ]
    verify_restorable(backup)
    to = ("--to", str(earlier["revision"]))
    with restored(backup, tmp_path / "earlier", *to) as server:
        assert _kept(ask(server.url, "GET", KEYS)[1]) == _kept(earlier)


def restored(backup: Path, directory: Path, *options: str) -> CoordinatorProcess:
    """Make a data directory of a backup with today's program; gives a server for it."""
    done = run_quickly(
        *COORDCTL, "snapshot", "restore", str(backup), f"--data-dir={directory}", *options
    )
    assert done.returncode == 0, done.stderr
    return CoordinatorProcess(directory)


def _kept(found: dict[str, Any]) -> list[tuple[str, str, int]]:
    """Give what lasts of keys: a restored cluster begins behind the revisions of the old one."""
    return [(one["key"], one["value"], one["version"]) for one in found["kvs"]]
