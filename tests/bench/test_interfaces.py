"""The benchmark of the interfaces leaves out no operation, and lists the worst ratios first."""

from __future__ import annotations

import asyncio

import pytest

from coordinator_sdk.protocol import REQUESTS
from tests.bench.interfaces import __main__ as interfaces
from tests.bench.interfaces import operations
from tests.bench.interfaces.command_line import COMMANDS, STREAM_COMMANDS
from tests.bench.interfaces.interface import Cost, Target, tag_of
from tests.bench.interfaces.python_clients import AsyncClient
from tests.bench.interfaces.table import SMALL, Table
from tests.leaks.cycles import CYCLES

DECLARED = {tag_of(kind) for kind in REQUESTS}


def test_every_declared_operation_has_a_cycle_or_a_reason() -> None:
    families = {family for own in CYCLES.values() for family in own}
    assert {operations.family_of(tag) for tag in DECLARED - operations.UNTIMED.keys()} <= families
    assert {*operations.UNTIMED, *COMMANDS, *STREAM_COMMANDS} <= DECLARED


def test_every_declared_operation_without_a_figure_is_reported() -> None:
    table, client = Table(), AsyncClient(Target("", 0, "", {}))
    table.add("kv.put", SMALL, client.name, Cost(1, 1))
    missing = operations.missing(table, [client], interfaces.PARTS)
    assert sorted(tag for tags in missing.values() for tag in tags) == sorted(DECLARED - {"kv.put"})


def test_the_worst_ratio_of_the_medians_comes_first() -> None:
    table = Table()
    for work, samples in {"close": (11, 12, 900), "far": (30, 40, 50)}.items():
        table.add(work, SMALL, "async", Cost(10, 10))
        table.add(work, SMALL, "coordctl", Cost(1000, 1000))
        for member in samples:
            table.add(work, SMALL, "HTTP", Cost(member, 20))
    assert table.text(["async", "HTTP"]).splitlines()[2:] == [
        "| far | small | 4.0 HTTP | 2.0 HTTP | 10 / 10 | 40 / 20 |",
        "| close | small | 1.2 HTTP | 2.0 HTTP | 10 / 10 | 12 / 20 |",
    ]


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_a_run_times_every_declared_operation_or_says_why_not() -> None:
    with interfaces.member() as target:
        names = [name for name in interfaces.INTERFACES if name != "coordctl"]
        report = asyncio.run(interfaces.measure(target, interfaces.PARTS, names, 1, 2))
    assert operations.FORGOTTEN not in report
    untimed = {tag for tag in DECLARED if f"| {tag} | {SMALL} |" not in report}
    assert untimed == operations.UNTIMED.keys()
