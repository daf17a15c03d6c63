"""A shared log on an etcd of three members, among faults: writers, and readers who miss nothing."""

from __future__ import annotations

import asyncio
import random
import time
from collections import Counter
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.shared.core.ports import WINDOW, LogFull, LogUnreachable
from tests.drill.etcd_faults import in_turns, troubled_etcd

SECONDS = 600.0
REPLICAS, WRITERS = 3, 2
PATIENCE_S = 1.0
FAULTS = ("kill", "pause", "cut", "compact", "defragment", "fill", "trim")


@dataclass
class LogNotes:
    """What replicas were told.

    Attributes:
        appended: The batches whose writers know their position, by name.
        followed: The names of the batches that each replica was given, in order.
        problems: What a replica was given that can't be.
        unreachable: How often a call was in doubt.
        full: How often there was no space.
    """

    appended: dict[str, int] = field(default_factory=dict)
    followed: list[list[str]] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    unreachable: int = 0
    full: int = 0


async def etcd_log(scratch: Path, seconds: float = SECONDS, seed: int = 1) -> dict[str, Any]:
    """Kill, pause, cut off, compact and fill an etcd under load, and compare what was told."""
    notes, chance = LogNotes(), random.Random(seed)
    async with AsyncExitStack() as stack:
        etcd = await stack.enter_async_context(troubled_etcd(scratch, seed))
        logs = [
            EtcdLog(
                Config(etcd_endpoints=etcd.urls, etcd_prefix="/drill/", etcd_allow_faulty=True),
                PATIENCE_S,
            )
            for _ in range(REPLICAS)
        ]
        for log in logs:
            stack.push_async_callback(log.close)
            await _insist(notes, log.open)
        ending = asyncio.Event()
        writing = [
            asyncio.ensure_future(_write(notes, log, f"{replica}.{writer}", ending))
            for replica, log in enumerate(logs)
            for writer in range(WRITERS)
        ]
        following = [asyncio.ensure_future(_follow(notes, log)) for log in logs]
        turns = in_turns(chance, FAULTS)
        until = time.monotonic() + seconds
        while time.monotonic() < until and not any(task.done() for task in (*writing, *following)):
            fault = next(turns)
            if fault == "trim":
                # Behind those who follow: trimming is for what a snapshot holds.
                with suppress(LogUnreachable):
                    await logs[0].trim(min(map(len, notes.followed)) - 2 * WINDOW)
            else:
                await etcd.trouble(fault, lambda: _progress(notes, 50))
            await _progress(notes, 200)
        ending.set()
        await asyncio.gather(*writing)
        end = await _insist(notes, logs[0].end)
        while any(len(names) < end for names in notes.followed):
            for task in following:
                if task.done():
                    task.result()
            await asyncio.sleep(0.01)
        for task in following:
            task.cancel()
        await asyncio.gather(*following, return_exceptions=True)
    problems = verdict(notes)
    return {
        "appended": len(notes.appended),
        "calls_in_doubt": notes.unreachable,
        "calls_without_space": notes.full,
        "faults": dict(etcd.faults),
        "violations": problems,
        "passed": not problems and len(notes.appended) > 0,
    }


def verdict(notes: LogNotes) -> list[str]:
    """Say what contradicts the promises of a shared log."""
    problems = list(notes.problems)
    names = notes.followed[0]
    for replica, others in enumerate(notes.followed):
        if others != names:
            problems.append(f"replica {replica} was given another log than the first")
    problems += [f"{name} is there {n} times" for name, n in Counter(names).items() if n > 1]
    problems += [
        f"{name} was appended at {position}, and is not there"
        for name, position in notes.appended.items()
        if position > len(names) or names[position - 1] != name
    ]
    return problems


async def _insist(notes: LogNotes, call: Any, *arguments: Any) -> Any:
    """Make a call until it is answered."""
    while True:
        try:
            return await call(*arguments)
        except LogUnreachable:
            notes.unreachable += 1
            await asyncio.sleep(0.02)


async def _write(notes: LogNotes, log: EtcdLog, writer: str, ending: asyncio.Event) -> None:
    """Append one batch after the other; each is tried again until its fate is known."""
    number = 0
    while not ending.is_set():
        name = f"{writer}.{number}"
        seen = await _insist(notes, log.end)
        while True:
            try:
                appended = await _insist(notes, log.append, name, seen, name.encode())
                break
            except LogFull:
                notes.full += 1
                await asyncio.sleep(0.05)
        if appended.is_new:
            notes.appended[name] = appended.position
        number += 1


async def _follow(notes: LogNotes, log: EtcdLog) -> None:
    """Take what comes; after a break, from where it ended."""
    names: list[str] = []
    notes.followed.append(names)
    while True:
        with suppress(LogUnreachable):
            async with aclosing(log.follow(len(names))) as following:
                async for batches in following:
                    for batch in batches:
                        names.append(batch.name)
                        if (batch.position, batch.data) != (len(names), batch.name.encode()):
                            notes.problems.append(f"{batch} came as number {len(names)}")
        await asyncio.sleep(0.02)


async def _progress(notes: LogNotes, count: int) -> None:
    """Wait until so many more batches have been appended."""
    wanted = len(notes.appended) + count
    while len(notes.appended) < wanted:  # noqa: ASYNC110 - any of many may bring it
        await asyncio.sleep(0.01)
