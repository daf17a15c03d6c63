"""Runs one cell of the table: a holder does some work, a successor waits, and something ends it."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

import psutil

from coordinator_sdk import Client, JobFailed
from tests.sdk.stopping import work
from tests.support import nodejs
from tests.support.ctl import Ctl, environment
from tests.support.tcp_proxy import Proxy
from tests.support.waiting import PATIENCE_SECONDS, poll, until

HERE = Path(__file__).parent
TIME_LIMIT = "3"
WATCHED_SECONDS = 2 * work.STOP_SECONDS
"""How long work is watched beside its successor; an orphan would never end."""
AS_PROCESS_1 = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"]
SIGNALS = {"SIGTERM": signal.SIGTERM, "Ctrl-C": signal.SIGINT, "kill": signal.SIGKILL}
COMMANDS = {
    "lock": "lock {name}",
    "permit": "lock {name} --permits=1",
    "etcd lock": "lock {name} --lock-style=etcd",
    "leader": "elect {name}",
    "job": "once {name} --grace=1s",
    "message": "consumer run {name} {name} --grace=1s --backoff=0",
}


class Cell(NamedTuple):
    """A client holds something of a kind, and does some work until an ending."""

    client: str
    kind: str
    ending: str
    work: str


def command_of(cell: Cell, url: str, folder: Path) -> list[str]:
    child = [sys.executable, "-S", work.__file__, str(folder)]
    limit = [TIME_LIMIT] if cell.ending == "time limit" else []
    if cell.client == "coordctl":
        words = COMMANDS[cell.kind].format(name=folder.name).split()
        flags = [f"--time-limit={seconds}s" for seconds in limit]
        return Ctl(url).command("--dial-timeout=60s", *words, *flags, "--", *child)
    if cell.client == "typescript":
        nodejs.install_client(folder)
        script = shutil.copy(HERE / "holder.mjs", folder)
        return [nodejs.node(), script, url, str(folder), cell.work, "".join(limit), *child]
    arguments = url, str(folder), cell.client, cell.kind, cell.work
    return [sys.executable, str(HERE / "holder.py"), *arguments, *limit]


async def succeed(client: Client, kind: str, folder: Path) -> None:
    """Wait for what the holder has, and record when that wait ends."""

    async def start(_: object = None) -> None:
        work.record(folder / "second")

    name = folder.name
    if kind == "schedule":
        client.schedules.every("1s", name)(start)
    elif kind == "message":
        client.topics.handler(name, group=name)(start)
    elif kind == "part":
        async with client.locks.lock(f"{name}/0"):
            await start()
    elif kind == "job":
        with contextlib.suppress(JobFailed):  # The job could be run again now.
            await client.jobs.once(name, start)
        await start()
    elif kind == "etcd lock":
        while (await client.kv.range(prefix=f"{name}/")).kvs:  # noqa: ASYNC110
            await asyncio.sleep(work.MOMENT_SECONDS)
        await start()
    elif kind == "permit":
        async with client.locks.semaphore(name, limit=1):
            await start()
    else:
        async with (client.locks.lock if kind == "lock" else client.elections.lead)(name):
            await start()


def read(file: Path) -> list[list[str]]:
    lines = file.read_text().split("\n")[:-1] if file.exists() else []
    return [line.split() for line in lines]


def times(file: Path) -> list[float]:
    return [float(event) for _, event in read(file) if event != "ended"]


def has_ended(file: Path) -> bool:
    pid, event = read(file)[-1]
    try:
        return event == "ended" or psutil.Process(int(pid)).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


async def overlap(cell: Cell, url: str, parent: Path) -> float:
    """Return for how many seconds the holder's work went on after its successor had started."""
    folder = parent / f"n{uuid4().hex}"
    folder.mkdir()
    first, second, name = folder / "first", folder / "second", folder.name

    def measure() -> float:
        return min(max(times(first)) - min(times(second)), WATCHED_SECONDS)

    async def wait_for(condition: object) -> None:
        await until(condition, interval=0.1, deadline=PATIENCE_SECONDS)

    async with Proxy(url) as proxy, Client(url, connect_timeout=60) as client:
        for _ in range(2 if cell.kind == "message" and cell.client != "coordctl" else 0):
            await client.topics.publish(name, "", headers={"key": "same"})
        if cell.kind == "message" and cell.client == "coordctl":
            await client.topics.publish(name, "")
        variables = environment(proxy.url) | {"IS_COMMAND": "1" * (cell.client == "coordctl")}
        with (folder / "log").open("w") as log:
            holder = subprocess.Popen(  # noqa: ASYNC220
                command_of(cell, proxy.url, folder),
                env=variables,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        successor = None
        try:
            await wait_for(lambda: read(first))
            successor = asyncio.create_task(succeed(client, cell.kind, folder))
            if cell.ending == "hand-over":
                grants = client.elections if cell.kind == "leader" else client.locks
                held = f"{name}/0" if cell.kind == "part" else name
                await poll(lambda: has_waiter(grants, held), deadline=PATIENCE_SECONDS)
                await grants.hand_over(held, within=7 if cell.client == "coordctl" else 30)
            elif cell.ending == "partition":
                proxy.partition()
            elif cell.ending in SIGNALS:
                holder.send_signal(SIGNALS[cell.ending])
            else:
                (folder / cell.ending).touch()
            await wait_for(lambda: read(second))
            await wait_for(lambda: has_ended(first) or measure() == WATCHED_SECONDS)
            return measure()
        except TimeoutError as error:
            error.add_note(f"{cell}: {(folder / 'log').read_text()}")
            raise
        finally:
            if successor is not None:
                successor.cancel()
            end_session(holder)


async def has_waiter(grants: object, name: str) -> bool:
    return bool((await grants.get(name)).waiting)


def end_session(leader: subprocess.Popen[bytes]) -> None:
    """Kill a holder and its orphans; the command of coordctl has a process group of its own."""
    for pid in psutil.pids():
        with contextlib.suppress(OSError):
            if os.getsid(pid) == leader.pid:
                os.kill(pid, signal.SIGKILL)
    leader.wait()
