"""A real Prometheus beside a cluster: panels have data, and every alert fires when it should."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.alert_drills import DRILLS
from tests.deploy.monitoring import (
    SPEED,
    WINDOW_SECONDS,
    Prometheus,
    Scene,
    faulty_cluster,
    prometheus_beside,
)
from tests.deploy.programs import program
from tests.support.platforms import needs_linux
from tests.support.waiting import block_until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.process,
    pytest.mark.timeout(180),
    needs_linux("a delayed fdatasync"),
]


@pytest.fixture(scope="module")
def scene(repository: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scene]:
    """Start three members."""
    with faulty_cluster(repository, tmp_path_factory.mktemp("cluster")) as started:
        yield started


@pytest.fixture(scope="module")
def prometheus(
    scene: Scene, repository: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Prometheus]:
    """Start a Prometheus with the project's settings and rules, in a hurry."""
    server = program(repository, "prometheus/usr/bin/prometheus")
    folder = tmp_path_factory.mktemp("prometheus")
    urls = scene.cluster.urls
    with prometheus_beside(urls, scene.lone.url, repository, folder, server) as reader:
        yield reader


@pytest.fixture(scope="module")
def fired() -> set[str]:
    """Collect the alerts that have fired: some go on for a while after their drill."""
    return set(SPEED)


def queries(repository: Path) -> dict[str, str]:
    """Return what each panel of each dashboard asks for."""
    paths = sorted((repository / "dashboards/grafana").glob("*.json"))
    return {
        f"{path.stem}: {panel['title']} {target['refId']}": target["expr"]
        for path in paths
        for panel in json.loads(path.read_text())["panels"]
        for target in panel["targets"]
    }


def test_panels_have_data_and_no_alert_fires_under_normal_load(
    scene: Scene, prometheus: Prometheus, repository: Path
) -> None:
    """While clients work, each query of each panel finds something, and no alert fires, also once
    the longest window of a rule has seen nothing else."""
    wanted, client, firing = queries(repository), scene.client, set[str]()
    scrapes = f'min(count_over_time(up{{job="coordinator"}}[1h])) > {WINDOW_SECONDS}'
    assert len(wanted) > 25
    with client.services.register("orders", address="127.0.0.1", port=1):

        def work() -> bool:
            for number in range(10):
                client.kv.put("a", f"{number}")
                client.topics.publish("a", b"x")
                with client.locks.lock("a"):
                    pass
            for title in [title for title, query in wanted.items() if prometheus.has_data(query)]:
                del wanted[title]
            firing.update(prometheus.firing())
            return not wanted and prometheus.has_data(scrapes)

        try:
            block_until("every panel has data", work)
        finally:
            assert wanted == {}
    assert firing <= SPEED


@pytest.mark.parametrize("alert", DRILLS)
def test_an_alert_fires_in_its_drill(
    scene: Scene, prometheus: Prometheus, fired: set[str], alert: str
) -> None:
    """An alert's cause makes it fire, and no unrelated alert."""
    drill = DRILLS[alert]
    expected = fired | {alert} | drill.also
    with drill.cause(scene) as go_on:

        def fires() -> bool:
            go_on()
            firing = prometheus.firing()
            assert firing <= expected
            return alert in firing

        block_until(f"{alert} fires", fires)
    fired |= {alert} | drill.also


def test_alerts_end_with_their_cause(prometheus: Prometheus) -> None:
    """Once every cause is repaired, no alert is left."""
    left: set[str] = set()

    def have_ended() -> bool:
        left.clear()
        left.update(prometheus.firing() - SPEED)
        return not left

    try:
        block_until("the alerts end", have_ended)
    finally:
        assert left == set()
