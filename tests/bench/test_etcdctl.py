"""Load generators made for etcd: their output is summarized for the page."""

from __future__ import annotations

from tests.bench.etcdctl import BEGIN, END, LOADS, counted, judged, part_of_page
from tests.bench.report import PAGE

PASSED = """\
 60 / 60 Booooooooooooooooooooooooooooooooooooooooooooooooooooooooooo! 100.00% 1m0s
PASS: Throughput is 983 writes/s
PASS: Slowest request took 0.128613s
PASS: Stddev is 0.011084s
PASS
"""
FAILED = """\
FAIL: Throughput too low: 4471 writes/s
FAIL: Slowest request took too long: 0.598613s
PASS: Stddev is 0.011084s
FAIL
"""
H2LOAD = """\
finished in 4.04s, 14842.10 req/s, 2.10MB/s
requests: 60000 total, 60000 started, 60000 done, 59999 succeeded, 1 failed, 0 errored, 0 timeout
"""


def test_the_page_summarizes_the_tools_output() -> None:
    """Rate and slowest request of `check perf`, and how many of h2load's puts were applied."""
    assert judged(PASSED) == "passes: 983 /s, slowest 0.13 s"
    assert judged(FAILED) == "fails: 4,471 /s, slowest 0.60 s"
    assert counted(H2LOAD) == "14,842 /s, 59,999 of 60,000 applied"
    part = part_of_page({load: ["one", "three"] for load in LOADS.values()}, "Taken today.")
    assert "| `etcdctl check perf --load=m`, 200 clients | one | three |" in part.splitlines()
    page = PAGE.read_text(encoding="utf-8")
    assert page.count(BEGIN) == page.count(END) == 1
