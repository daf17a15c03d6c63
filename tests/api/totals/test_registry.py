"""Registered metrics match the exported series, the reference page and Prometheus's rules."""

from __future__ import annotations

import asyncio
import re
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from tests.deploy.programs import program
from tests.support.member import Running, running
from tools.metrics_page import PAGE, with_tables

pytestmark = [pytest.mark.medium, pytest.mark.asyncio(loop_scope="module")]


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member with every domain, which has been asked for something."""
    async with running(tmp_path_factory.mktemp("member"), domains=apis()) as made:
        assert (await made.request("GET", "/metrics")).status == 200
        assert (await made.request("GET", "/v1/services")).status == 200
        yield made


def complaints_of(judge: Path, text: bytes) -> list[str]:
    """Have promtool judge metrics; gives the lines that it prints."""
    done = subprocess.run([judge, "check", "metrics"], input=text, capture_output=True, check=False)
    return (done.stdout + done.stderr).decode().splitlines()


async def test_the_page_has_every_metric(member: Running) -> None:
    """The reference describes each metric as the member does: python -m tools.metrics_page."""
    page = PAGE.read_text(encoding="utf-8")
    assert with_tables(page, member.app.state.metrics.all()) == page


async def test_every_label_is_declared(member: Running) -> None:
    """Each series has the labels that its metric is registered with."""
    declared = {metric.name: metric.labels for metric in member.app.state.metrics.all()}
    lines = (await member.request("GET", "/metrics")).body.decode().splitlines()
    series = [re.match(r"(\w+)(?:\{(.*)\})? ", line) for line in lines if line[0] != "#"]
    labelled = set()
    for found in filter(None, series):
        name = found[1]
        if name not in declared:
            name = re.sub(r"_(bucket|sum|count)$", "", name)
        labels = tuple(label for label in re.findall(r'(\w+)="', found[2] or "") if label != "le")
        assert labels == declared[name]
        labelled |= {name} if labels else set()
    assert {"coordinator_instances", "coordinator_request_duration_seconds"} <= labelled


async def test_promtool_accepts_the_metrics(member: Running, repository: Path) -> None:
    """`promtool check metrics` complains only about names that come from etcd."""
    judge = program(repository, "prometheus/usr/bin/promtool")
    text = (await member.request("GET", "/metrics")).body
    complaints = await asyncio.to_thread(complaints_of, judge, text)
    assert [line for line in complaints if not line.startswith("etcd_")] == []
