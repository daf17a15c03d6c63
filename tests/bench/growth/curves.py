"""Measures the curves: what a call costs the member beside ever more things."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median
from typing import Any, Protocol

import uvloop
from msgspec import Struct

from tests.bench.growth.calls import Call, Sizes
from tests.bench.peers import servers
from tests.bench.server import Server

GROWTH_MAX = 2.0
"""What a call may cost among the most things, as so many times what it costs among fewer."""
PUT_FACTOR_MAX = 50.0
"""How long a put may take during any request, as a multiple of the slowest on an idle member."""
NOTHING = "idle member"
"""Stands for what is measured to know how quiet the machine is."""
SETTLE_SECONDS = 0.25
"""For so long a member has to do little but the puts beside before it is measured."""
SETTLE_SECONDS_MAX = 10.0
CPU_US_MIN = 20.0
"""What costs less is not looked at: the clock of the processor is too coarse for it."""


class Curve(Struct):
    """What one call costs at each size.

    Attributes:
        name: What it does.
        program: Who does it: ``Coordinator`` or ``etcd``.
        sizes: How many things there are.
        cpu_us: CPU time of the member for each call, or for each of the things listed.
        slowest_put_ms: How long a put of another client took at most meanwhile.
    """

    name: str
    program: str
    sizes: list[int] = []
    cpu_us: list[float] = []
    slowest_put_ms: list[float] = []

    @property
    def bend(self) -> float:
        """How many times more a call costs among the most things than among fewer."""
        fewer = max([CPU_US_MIN, *self.cpu_us[:-1]])
        return self.cpu_us[-1] / fewer


class Measured(Protocol):
    """A server process."""

    port: int

    def cpu_seconds(self) -> float:
        """Give the CPU time used so far."""

    def kill(self) -> None:
        """End it."""


def find_etcd(folder: Path) -> servers.Program:
    """Find etcd where `make bench-peers` puts it, or where the shell does."""
    program = servers.etcd_program(folder)
    if program.missing is not None:
        found = shutil.which("etcd")
        if found is not None:
            return servers.Program((found,), {}, None)
    return program


@contextlib.contextmanager
def writing_beside(url: str) -> Iterator[Callable[[], list[tuple[float, float]]]]:
    """Have another process put a key all the time; gives what ends it, and tells of all puts."""
    command = [sys.executable, "-m", "tests.bench.beside", url]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"ready\n"
            yield lambda: json.loads(process.communicate()[0])
        finally:
            process.kill()


async def _wait(number: int) -> None:
    await asyncio.sleep(1)


async def _settled(server: Measured) -> None:
    """Wait until the member has written behind the log what was made before."""
    end = time.monotonic() + SETTLE_SECONDS_MAX
    used = 0.0
    while time.monotonic() < end:
        before, used = used, server.cpu_seconds()
        if used - before < SETTLE_SECONDS / 5:
            return
        await asyncio.sleep(SETTLE_SECONDS)


async def _calls(server: Measured, sizes: Sizes, curves: dict[str, Curve], program: str) -> Any:
    """Make the calls at each size; gives when those of each curve took place."""
    spans: dict[str, list[tuple[float, float]]] = {}
    number = 0
    async for calls in sizes:
        for call in (Call(NOTHING, _wait, 1), *calls):
            await _settled(server)
            used, began = server.cpu_seconds(), time.monotonic()
            for _ in range(call.times):
                number += 1
                await call.make(number)
            seconds, ended = server.cpu_seconds() - used, time.monotonic()
            curve = curves.setdefault(call.name, Curve(call.name, program))
            curve.cpu_us.append(1e6 * seconds / call.times / call.share)
            spans.setdefault(call.name, []).append((began, ended))
    return spans


def measure(
    subject: Callable[[int, tuple[int, ...]], Sizes], sizes: tuple[int, ...], scratch: Path
) -> tuple[list[Curve], float]:
    """Measure this program on one subject, with a client that writes beside it."""
    server = Server(scratch / subject.__name__)
    curves: dict[str, Curve] = {}
    try:
        server.start()
        with writing_beside(server.url) as puts:
            work = _calls(server, subject(server.port, sizes), curves, "Coordinator")
            spans = uvloop.run(work)
            written = puts()
            seconds = server.cpu_seconds()
    finally:
        server.kill()
    for name, curve in curves.items():
        curve.sizes = list(sizes)
        for began, ended in spans[name]:
            took = [seconds for at, seconds in written if began < at and at - seconds < ended]
            curve.slowest_put_ms.append(1000 * max(took, default=0.0))
    return list(curves.values()), seconds


def measure_etcd(
    program: servers.Program,
    subject: Callable[[int, tuple[int, ...]], Sizes],
    sizes: tuple[int, ...],
    scratch: Path,
) -> tuple[list[Curve], float]:
    """Measure etcd on the same subject."""
    members = servers.etcd(program, scratch / f"etcd-{subject.__name__}", 1)
    curves: dict[str, Curve] = {}
    try:
        uvloop.run(
            _calls(members, subject(members.port, sizes), curves, f"etcd {program.version()}")
        )
        seconds = members.cpu_seconds()
    finally:
        members.kill()
    for curve in curves.values():
        curve.sizes = list(sizes)
    return list(curves.values()), seconds


def measure_both(
    subject: Callable[[int, tuple[int, ...]], Sizes],
    sizes: tuple[int, ...],
    scratch: Path,
    etcd: servers.Program | None,
) -> tuple[list[Curve], float]:
    """Measure this program, and etcd if it has the same; gives the CPU time of the servers, too."""
    curves, seconds = measure(subject, sizes, scratch)
    if etcd is not None and etcd.missing is None:
        others, more = measure_etcd(etcd, subject, sizes, scratch)
        curves, seconds = curves + others, seconds + more
    return curves, seconds


def complaints(curves: list[Curve]) -> list[str]:
    """Name the curves that bend, and the requests beside which a put takes too long."""
    found = []
    idle = [took for curve in curves if curve.name == NOTHING for took in curve.slowest_put_ms]
    limit_ms = PUT_FACTOR_MAX * median(idle) if idle else math.inf
    is_busy = max(idle, default=0.0) > limit_ms / 2
    if is_busy:
        found.append("the machine is busy with something else: how long a put takes says nothing")
    for curve in curves:
        if curve.program.startswith("etcd") or curve.name == NOTHING:
            continue
        if curve.bend > GROWTH_MAX:
            found.append(
                f"{curve.name}: beside {curve.sizes[-1]:,} it costs {curve.bend:.1f} times what it "
                f"costs beside fewer, the limit is {GROWTH_MAX:g}"
            )
        slowest = max(curve.slowest_put_ms, default=0.0)
        if slowest > limit_ms and not is_busy:
            found.append(
                f"{curve.name}: a put beside it took {slowest:.0f} ms, the limit is {limit_ms:.0f}"
            )
    return found
