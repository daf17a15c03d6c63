"""The sizing model: what more members help with, and where one cluster reaches its limit."""

from __future__ import annotations

import pytest

from tests.bench.sizing.__main__ import BEGIN, END, FLEETS, PAGE, complaints, page_part
from tests.bench.sizing.model import (
    BUSY_MAX,
    MEMBERS,
    Costs,
    Fleet,
    Load,
    Write,
    load_of,
    plan_for,
)

COSTS = Costs(
    base_mb=100,
    client_kb=20,
    instance_kb=1,
    watch_kb=2,
    turns=1000,
    put=Write(20, 200),
    confirm=Write(5, 50),
    follow=Write(15, 150),
    change_us=250,
    notify_us=20,
    client_us=10,
    renew_us=2,
)
SMALL = Fleet(processes=1000, services=100, watches=10_000, changes=1, puts=100)


def test_batched_writes_cost_less() -> None:
    """Beyond the number of turns per second, each further write costs only its batched price."""
    assert Write(20, 200).at(100, 1000) == 100 * 200
    assert Write(20, 200).at(5000, 1000) == 1000 * 200 + 4000 * 20


def test_more_members_carry_more_watches_but_not_more_writes() -> None:
    """Each member has fewer clients and uses less memory; the leader has more to confirm."""
    few, many = (load_of(COSTS, SMALL, members) for members in (3, 9))
    assert many.other < few.other
    assert many.memory_mb < few.memory_mb
    writes = Fleet(0, 0, 0, 0, 1000)
    assert load_of(COSTS, writes, 9).leader > load_of(COSTS, writes, 3).leader


def test_load_beyond_one_group_is_split_across_groups() -> None:
    """A small fleet needs one small group; when a leader would be overloaded, there are more
    groups."""
    assert (plan_for(COSTS, SMALL).groups, plan_for(COSTS, SMALL).members) == (1, MEMBERS[0])
    for fleet in FLEETS:
        plan = plan_for(COSTS, fleet)
        assert plan.load.leader <= BUSY_MAX
        if plan.groups > 1:
            fewer = fleet.part(plan.groups - 1)
            assert not any(load_of(COSTS, fewer, members).fits for members in MEMBERS)
    with pytest.raises(ValueError, match="has room"):
        plan_for(COSTS, Fleet(1, 1, 10**12, 0, 0))


def test_the_page_has_a_place_for_the_figures() -> None:
    """The page's figures come from a measurement; a model that is far off is reported."""
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(BEGIN) == page.count(END) == 1
    expected, measured = Load(0.2, 0, 100), Load(0.5, 0, 120)
    assert complaints(expected, measured) == [
        "part of a core: the model says 0.2, measured were 0.5"
    ]
    part = page_part(COSTS, expected, measured, "Measured today.")
    assert part.startswith(BEGIN)
    assert part.endswith(END)
    assert "| 100,000 | 10,000 | 1,000,000 |" in part
