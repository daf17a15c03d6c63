"""Every holder, with every ending and every kind of work; the checker sees only when work ran.

`coordctl topic serve`, `run`, `service register` and `watch` have no row, because their commands
exclude nobody, and so have no successor.
"""

from __future__ import annotations

import asyncio
import itertools
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator_sdk.testing import CoordinatorProcess
from tests.sdk.stopping.cells import COMMANDS, Cell, overlap
from tests.shape.source import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(400)]

HOLDERS = [
    *itertools.product(["async", "sync"], ["lock", "leader", "job", "schedule", "message", "part"]),
    ("thread", "leader"),
    ("typescript", "lock"),
    *(("coordctl", kind) for kind in COMMANDS),
]
ENDINGS = ["return", "exception", "time limit", "hand-over", "SIGTERM", "Ctrl-C", "close"]
ENDINGS += ["partition", "kill"]
WORKS = ["inline", "pool", "child"]
AT_ONCE = 14
"""How many cells run together; they mostly wait."""

ORPHAN = "A child process can outlive a program that does not stop it."
SLOW_STOP = "Work that is slow to stop can outlast a lost grant."


def exists(cell: Cell) -> bool:
    client, kind, ending, work = cell
    if client == "coordctl" and (work != "child" or ending == "close"):
        return False
    if ending == "hand-over":
        return kind in ("lock", "leader", "part")
    if ending == "return" and (client, kind) == ("coordctl", "message"):
        return False  # An acknowledged message has no successor.
    return ending != "time limit" or kind not in ("leader", "part", "etcd lock")


def excuse(cell: Cell) -> str | None:
    """Return the line of "Not promised" by which a cell may overlap."""
    client, kind, ending, work = cell
    if client == "coordctl" or work != "child":
        return None
    if ending == "partition" or (ending == "time limit" and (kind == "lock" or client == "sync")):
        return SLOW_STOP
    # SIGTERM does not interrupt a lock's block, and an exit does not wait for a worker's thread.
    has_no_cleanup = (
        (ending == "SIGTERM" and kind == "lock" and client != "typescript")
        or (ending == "SIGTERM" and client == "sync" and kind not in ("leader", "part"))
        or (ending == "Ctrl-C" and client == "sync" and kind in ("schedule", "message"))
    )
    return ORPHAN if ending == "kill" or has_no_cleanup else None


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Return the URL of a member that advertises a closed port, so that a proxy can cut it off."""
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        options = ["--advertise-client-urls", f"http://127.0.0.1:{closed.getsockname()[1]}"]
        folder = tmp_path_factory.mktemp("stopping") / "data"
        with CoordinatorProcess(folder, options=options) as member:
            yield member.url


async def check(cells: list[Cell], url: str, folder: Path) -> None:
    async def run(cell: Cell) -> float:
        async with room:
            return await overlap(cell, url, folder)

    room = asyncio.Semaphore(AT_ONCE)
    seconds = dict(zip(cells, await asyncio.gather(*map(run, cells)), strict=True))
    overlaps = {cell: amount for cell, amount in seconds.items() if amount > 0}
    print(*(f"{cell}: {amount:.2f} s" for cell, amount in overlaps.items()), sep="\n")  # noqa: T201
    assert not [cell for cell in overlaps if excuse(cell) is None]
    for cell, amount in overlaps.items():
        assert amount <= seconds[cell._replace(ending="kill")], cell


@pytest.mark.parametrize("holder", HOLDERS, ids=" ".join)
async def test_a_holder_stops_before_its_successor_starts(
    url: str, tmp_path: Path, holder: tuple[str, str]
) -> None:
    cells = [Cell(*holder, *rest) for rest in itertools.product(reversed(ENDINGS), WORKS)]
    await check(list(filter(exists, cells)), url, tmp_path)


async def test_a_sample_of_the_table(url: str, tmp_path: Path) -> None:
    cells = [
        Cell("coordctl", "lock", "time limit", "child"),
        Cell("coordctl", "leader", "hand-over", "child"),
        Cell("coordctl", "job", "partition", "child"),
        Cell("coordctl", "message", "SIGTERM", "child"),
        Cell("thread", "leader", "SIGTERM", "child"),
        Cell("async", "message", "Ctrl-C", "child"),
        Cell("async", "message", "SIGTERM", "child"),
        Cell("async", "schedule", "close", "child"),
        Cell("sync", "schedule", "close", "child"),
        Cell("async", "part", "SIGTERM", "child"),
        Cell("sync", "part", "close", "child"),
    ]
    await check(cells, url, tmp_path)


def test_every_excuse_is_a_line_of_not_promised() -> None:
    limits = (ROOT / "docs/guarantees.md").read_text().partition("## Not promised")[2]
    for line in (ORPHAN, SLOW_STOP):
        assert f"- **{line}**" in limits
