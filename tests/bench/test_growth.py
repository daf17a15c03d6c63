"""Growth curves: calls that scale badly or block others are reported, and the picture shows every
call."""

from __future__ import annotations

from xml.etree import ElementTree

import pytest

from tests.bench.growth import __main__ as growth
from tests.bench.growth.__main__ import PAGE, PICTURE, Outcome, tables
from tests.bench.growth.curves import CPU_US_MIN, NOTHING, PUT_FACTOR_MAX, Curve, complaints
from tests.bench.growth.pages import page_complaints, page_table
from tests.bench.growth.picture import sheet, slowest

SIZES = [10, 100, 1000]


def curve(
    name: str, cpu_us: list[float], put_ms: float = 1.0, program: str = "Coordinator"
) -> Curve:
    return Curve(name, program, SIZES, cpu_us, [put_ms] * 3)


@pytest.mark.parametrize(
    ("cpu_us", "bends"),
    [
        ([200.0, 210.0, 390.0], False),
        ([200.0, 210.0, 450.0], True),
        ([900.0, 210.0, 450.0], False),
        ([0.1, 0.1, CPU_US_MIN], False),
    ],
)
def test_a_call_that_scales_badly_is_reported(cpu_us: list[float], bends: bool) -> None:
    """A call is reported if it costs over twice as much at the largest size as at a smaller one."""
    found = complaints([curve("put", cpu_us), curve("put", [1.0, 1.0, 9e9], program="etcd 3")])
    assert [text.startswith("put: beside 1,000 it costs ") for text in found] == [True] * bends


def test_a_request_that_blocks_others_is_reported() -> None:
    """A request is reported if a concurrent put takes too long, unless the machine is busy
    anyway."""
    slow = curve("list", [200.0] * 3, PUT_FACTOR_MAX + 1)
    (found,) = complaints([curve(NOTHING, [0.0] * 3), slow])
    assert found == "list: a put beside it took 51 ms, the limit is 50"
    (found,) = complaints([Curve(NOTHING, "Coordinator", SIZES, [], [1.0, 1.0, 30.0]), slow])
    assert found.startswith("the machine is busy")
    assert complaints([curve(NOTHING, [0.0] * 3, 2.0), slow]) == []


@pytest.mark.medium
def test_a_bad_result_stands_and_a_partial_run_writes_no_page(monkeypatch, tmp_path) -> None:
    """A subject is measured once, whatever its result."""
    measured = []

    def measure(name: str, part: int, scratch: object) -> Outcome:
        measured.append(name)
        return Outcome("today", 1.0, [curve("list", [200.0, 190.0, 900.0])])

    monkeypatch.setattr(growth, "measure", measure)
    monkeypatch.setattr(growth, "RESULTS", tmp_path)
    monkeypatch.setattr(growth, "PICTURE", tmp_path / "picture")
    monkeypatch.setattr(growth, "PAGE", tmp_path / "page")
    for name in growth.NAMES:
        assert growth.main([name, "--check"]) == 1
    assert measured == growth.NAMES
    assert not (tmp_path / "picture").exists()
    assert not (tmp_path / "page").exists()


def test_the_picture_has_every_call() -> None:
    """The calls of both programs share a picture, whose end has the last figure."""
    curves = [curve("put <1>", [10.0, 10.0, 12.0]), curve("list", [5.0, 5.0, 7.0])]
    curves += [curve("put <1>", [20.0, 20.0, 23.0], program="etcd 3.5"), curve(NOTHING, [0.0] * 3)]
    drawn = ElementTree.fromstring(sheet(curves))
    texts = [element.text for element in drawn.iter("{http://www.w3.org/2000/svg}text")]
    assert texts.count("put <1>") == texts.count("list") == 1
    assert {"12.0", "7.00", "23.0", "Coordinator", "etcd 3.5", "10", "1k"} <= set(texts)
    assert NOTHING not in texts


def test_the_page_has_the_picture_and_the_tables() -> None:
    """The page has both tables, and shows the picture."""
    rows = slowest([curve(NOTHING, [0.0] * 3, 2.0), curve("put", [10.0] * 3, 3.0)])
    assert rows[2:] == [
        f"| {NOTHING} | 2.00 … 2.00 ms |",
        "| put: 10 · 100 · 1,000 | 3.00 · 3.00 · 3.00 ms |",
    ]
    assert page_table({"keys": 0.2, "topics": 1.5})[2:] == [
        "| topics | 1.50 % |",
        "| keys | 0.20 % |",
    ]
    assert len(page_complaints({"keys": 0.1, "locks": 0.1, "topics": 1.5})) == 1
    written = "\n".join(tables([Outcome("today", 3.0, [curve("put", [10.0] * 3)], {"keys": 0.2})]))
    assert f"({PICTURE.relative_to(PAGE.parent)})" in written
    assert "| put: " in written
    assert "| keys | " in written
