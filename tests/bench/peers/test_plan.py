"""The comparison with other systems: goals, rounds and loads, without any server."""

from __future__ import annotations

import ast
import asyncio
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.bench import meter
from tests.bench.peers import __main__ as running
from tests.bench.peers import rounds
from tests.bench.peers.clients import bursts, failover, native, zoned
from tests.bench.peers.h2load import LoadFailed, parse
from tests.bench.peers.plan import COMPARED, LIMIT, TABLES, TITLES
from tests.bench.peers.results import Run, missed, read_goals
from tests.bench.peers.servers import OURS, PEERS, Pool, Program
from tests.bench.workloads import WORKLOADS

MACHINE = dict.fromkeys(("cores", "cpu", "memory_gb", "system", "filesystem", "python"), "x")
H2LOAD = """\
finished in 1.00s, 100.00 req/s, 2.10MB/s
requests: 100 total, 101 started, 100 done, 100 succeeded, 0 failed, 0 errored, 0 timeout
status codes: 100 2xx, 0 3xx, 0 4xx, 0 5xx
traffic: 31KB (32000) total, 1KB (1000) headers (space savings 0.00%), 29KB (30000) data
"""


def run_of(**rows: dict[str, float]) -> Run:
    """Make a run of one round, in which the rows that are not given were not measured."""
    run = Run("2026-01-01", "abc", MACHINE, {"etcd": "3.5.1"}, 1, 1.0, [0.1])
    costs = {"server_cpu_us": 11.0, "client_cpu_us": 22.0, "other_cpu_percent": 1.0}
    for name, compared in COMPARED.items():
        row = rows.get(name, {})
        run.rows[name] = {one: [{compared.figure: value, **costs}] for one, value in row.items()}
    return run


def test_goals_for_rates_and_for_times() -> None:
    """A rate misses below its goal, a time above it, and both meet it exactly."""
    assert [missed(value, {"min": 3}) for value in (2.9, 3.0, 3.1)] == [True, False, False]
    assert [missed(value, {"max": 0.5}) for value in (0.4, 0.5, 0.6)] == [False, False, True]


def test_a_goal_that_was_not_measured_is_not_met() -> None:
    """Ratios and the absolute goal are judged, and an absent peer or row is no success."""
    run = run_of(put_c64={OURS: 300, "etcd": 200, "redis": 400}, slowest_put={OURS: 26})
    del run.rows["fanout"]
    goals = {
        "put_c64": {peer: {"min": 1.0} for peer in ("etcd", "redis", "zookeeper")},
        "slowest_put": {OURS: {"max": 25.0}},
        "fanout": {"etcd": {"min": 1.0}},
    }
    assert run.unmet(goals) == [
        "GOAL MISSED: put_c64, redis: 0.75, goal {'min': 1.0}",
        "NOT MEASURED: put_c64, zookeeper",
        "GOAL MISSED: slowest_put, ours: 26.00, goal {'max': 25.0}",
        "NOT MEASURED: fanout, etcd",
    ]


def test_every_goal_belongs_to_a_row() -> None:
    """It points the right way, and is absolute only where there is no peer."""
    for name, wanted in read_goals().items():
        compared = COMPARED[name]
        assert set(wanted) <= set(compared.against or [OURS]), name
        assert {end for goal in wanted.values() for end in goal} == {
            "max" if compared.is_time else "min"
        }


def test_every_comparison_has_its_client() -> None:
    """Each client has the workload that is asked of it, under that name."""
    names = {
        OURS: {*WORKLOADS, *bursts.BESIDE_BURSTS},
        "native": set(native.MEASURED),
        "failover": set(failover.MEASURED),
        "zoned_ours": set(zoned.workloads(Mock())),
        "zoned_etcd": set(zoned.workloads(Mock())),
    }
    for compared in COMPARED.values():
        for contestant in {OURS, *compared.against} - {LIMIT}:
            module, workload = compared.program(contestant)
            if module not in names:  # Its library is not in this environment.
                tree = ast.parse((Path(__file__).parent / "clients" / f"{module}.py").read_text())
                names[module] = {
                    str(node.value) for node in ast.walk(tree) if isinstance(node, ast.Constant)
                }
            assert workload in names[module], contestant
            assert contestant in TITLES


def test_systems_alternate_and_nothing_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    """A contestant that fails once has no result, not that of its other rounds."""
    turns = []

    def measure_once(contestant: str, *rest: object) -> dict[str, float]:
        turns.append(contestant)
        if turns.count("redis") == 2 and contestant == "redis":
            raise RuntimeError
        return {}

    monkeypatch.setattr(rounds, "measure_once", measure_once)
    programs = dict.fromkeys(PEERS, Program((), {}, None))
    runs = rounds.measure(["list_1000"], Mock(programs=programs), running.parse([]))["list_1000"]
    assert turns == [OURS, "etcd", "redis"] * 2 + [OURS, "etcd"]
    assert runs == {OURS: [{}] * 3, "etcd": [{}] * 3}


@pytest.mark.parametrize("count", ["0 failed", "0 errored", "0 timeout", "0 3xx", "0 4xx", "0 5xx"])
def test_a_load_with_one_failure_is_refused(count: str) -> None:
    """Errors are often quicker than answers."""
    assert parse(H2LOAD).rate == 100
    with pytest.raises(LoadFailed):
        parse(H2LOAD.replace(count, count.replace("0", "1")))


def test_errors_with_status_200_are_refused() -> None:
    """A failed gRPC call has no body, and makes no revision."""
    load = parse(H2LOAD)
    load.require_size(300)
    load.require_applied(100)
    with pytest.raises(LoadFailed):
        load.require_size(320)
    with pytest.raises(LoadFailed):
        load.require_applied(99)


def test_cpu_time_is_divided_among_the_operations_of_all_loops(monkeypatch) -> None:
    """What the server spent before the first loop does not count."""
    monkeypatch.setattr(meter, "cpu_seconds_of", Mock(side_effect=[5.0, 5.5, 6.0]))
    counting = meter.Meter()
    counting.servers[1] = 1
    counting.start()
    counting.start()
    counting.stop(400)
    counting.stop(600)
    assert counting.figures()["server_cpu_us"] == 1000


@pytest.mark.parametrize(
    ("names", "starts"),
    [
        (["pubsub"], 4),
        (["failover_killed", "failover_frozen"], 2),
        (["lock_2ms_leader", "publish_2ms_follower"], 2),
    ],
)
def test_every_round_has_new_servers(
    names: list[str], starts: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each contestant starts once in a round, for all rows of a batch, and is stopped."""
    start = Mock()

    def measure_once(contestant: str, row: object, pool: Pool, _: object) -> dict[str, float]:
        if contestant != LIMIT:
            pool.running(contestant.partition("/")[0], "any", start)
        return {}

    monkeypatch.setattr(rounds, "measure_once", measure_once)
    (batch,) = rounds.batches(names)
    rounds.measure(batch, Pool({}, tmp_path), running.parse([]))
    assert start.call_count == start.return_value.kill.call_count == starts * running.ROUNDS


async def test_errors_and_late_or_missing_answers_count_alike(monkeypatch) -> None:
    """Only the writes that start within the window count, whenever they end."""
    clock = Mock()
    monkeypatch.setattr(failover, "time", clock)
    client = AsyncMock()
    writes = failover.TimedWrites(client)
    slow, end = 2 * failover.HANGING_SECONDS, failover.WINDOW_SECONDS
    for began, seconds in ((-0.1, slow), (0, 0.01), (0.1, slow), (end - 0.01, 0.02), (end, slow)):
        clock.monotonic.side_effect = [began, began + seconds]
        await writes.write()
    for began, error in ((0.2, ConnectionError), (0.3, asyncio.CancelledError)):
        clock.monotonic.side_effect = [began]
        client.write.side_effect = error
        with pytest.raises(error):
            await writes.write()
    assert writes.failed_percent(0) == 60


def test_single_tables_are_recorded() -> None:
    """With another length, they are a trial like any other."""
    selected = running.parse(["--tables", "zones", "failover"])
    assert selected.record
    assert selected.names == TABLES["zones"] + TABLES["failover"]
    assert not running.parse(["--tables", "zones", "--rounds=1"]).record


def test_trials_are_not_recorded() -> None:
    """The two recorded selections cover each row once."""
    published, details = running.parse([]), running.parse(["--details"])
    assert sorted(published.names + details.names) == sorted(COMPARED)
    assert all(one.record for one in (published, details, running.parse(["fanout", "--record"])))
    for trial in ("fanout", "--zones", "--rounds=1", "--seconds=0.1"):
        assert not running.parse([trial]).record


def test_rows_that_need_h2load_are_skipped_without_it(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(running.zones, "is_possible", lambda: True)
    monkeypatch.setenv("PATH", str(tmp_path))
    names = list(COMPARED)
    assert running.measurable(names) == [
        name for name in names if COMPARED[name].client != "native"
    ]
    (message,) = capsys.readouterr().out.splitlines()
    assert "h2load" in message

    (tmp_path / "h2load").touch(mode=0o755)
    assert running.measurable(names) == names
