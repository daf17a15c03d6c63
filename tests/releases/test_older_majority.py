"""A member of this release that meets a format below `LOWEST` waits, and stops no majority."""

from __future__ import annotations

import json
from functools import partial
from pathlib import Path

import pytest

from coordinator.wire.command import FORMAT, LOWEST
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, free_port
from tests.releases.answers import ask
from tests.releases.engines import Engine, etcd, postgres
from tests.releases.released import FORMATS, release_of, today
from tests.releases.stored import stored_meta
from tests.support.marks import VARIANT
from tests.support.processes import START_SECONDS
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

VERBOSE = ("--log-level", "info")


def wait_for(member: CoordinatorProcess, older: str) -> None:
    """Wait until a starting member reports that it waits for an older one."""

    def is_reported() -> bool:
        reports = [line for line in member.output().splitlines() if "format" in line]
        return any(f"needs {LOWEST}" in line and older in line for line in reports)

    block_until("the report", is_reported)


def write(member: CoordinatorProcess, key: str) -> None:
    """Write a key, with retries while there is no leader."""
    block_until("a write", lambda: ask(member.url, "PUT", f"/v1/kv/{key}", b"1")[0] == 200)


def has(member: CoordinatorProcess, key: str) -> bool:
    return ask(member.url, "GET", f"/v1/kv/{key}")[0] == 200


@pytest.mark.parametrize("format", [pytest.param(1, marks=VARIANT), LOWEST - 1])
def test_the_first_upgraded_member_of_an_old_cluster_waits(format: int, tmp_path: Path) -> None:
    """The others keep serving, and it can be rolled back. Two upgraded members serve."""
    release = release_of(format)
    cluster = ClusterProcess(tmp_path, options=VERBOSE)
    first, second, third = cluster.members
    for member in cluster.members:
        release.take(member)
    with cluster:
        first.stop()
        today(first)
        first.spawn()
        wait_for(first, second.name)
        write(second, "before")
        assert all(member.is_running for member in cluster.members)
        first.stop()
        release.take(first)
        first.start(START_SECONDS)
        assert has(first, "before")
        for member in (first, second):
            member.stop()
            today(member)
            member.spawn()
        for member in (first, second):
            member.wait_until_ready(START_SECONDS)
            assert has(member, "before")
        third.stop()
        today(third)
        assert third.start(START_SECONDS).status(START_SECONDS)["format"] == FORMAT


def test_a_cluster_that_has_kept_the_lowest_format_is_upgraded(tmp_path: Path) -> None:
    """A learner that never started has kept it there since before the last release.

    Each upgraded member serves at once, except beside members of an earlier release than the last.
    """
    cluster = ClusterProcess(tmp_path, options=VERBOSE)
    first, second, _ = cluster.members
    for member in cluster.members:
        release_of(LOWEST).take(member)
    with cluster:
        learner = {"peerURLs": [f"http://127.0.0.1:{free_port()}"], "isLearner": True}
        add = partial(
            ask, second.url, "POST", "/v3/cluster/member/add", json.dumps(learner).encode()
        )
        block_until("the learner", lambda: add()[0] == 200)
        first.stop()
        today(first)
        first.spawn()
        block_until("the refusal", lambda: "cannot run beside" in first.output() + second.output())
        write(second, "before")
        first.kill()
        for take in (release_of(max(FORMATS)).take, today):
            for member in cluster.members:
                member.stop()
                take(member)
                member.start(START_SECONDS)
                write(member, "after")
                assert has(member, "before")
                assert member.status(START_SECONDS)["format"] == LOWEST


@pytest.mark.parametrize("format", [pytest.param(5, marks=VARIANT), LOWEST - 1])
@pytest.mark.parametrize("engine", [postgres, pytest.param(etcd, marks=VARIANT)])
async def test_a_new_replica_waits_until_the_old_ones_have_stopped(
    engine: Engine, format: int, repository: Path, tmp_path: Path
) -> None:
    """If the duties fall to it meanwhile, it returns them, so that delayed messages arrive."""
    async with engine(tmp_path, repository) as options:
        old, new = (
            CoordinatorProcess(tmp_path / name, options=[*options, *VERBOSE, f"--name={name}"])
            for name in ("former", "upgraded")
        )
        release_of(format).take(old)
        with old:
            try:
                new.spawn()
                wait_for(new, "former")
                term = old.status(START_SECONDS)["term"]
                old.pause()
                block_until(
                    "the takeover",
                    lambda: stored_meta(new.data_dir, "applied_term", 0) > term,
                )
                old.resume()
                path, delayed = "/v1/topics/later/messages", b'{"payload": "1", "delay_ms": 100}'
                block_until("a write", lambda: ask(old.url, "POST", path, delayed)[0] < 300)
                block_until("the message", lambda: ask(old.url, "GET", path)[1].get("messages"))
                assert old.status(START_SECONDS)["format"] == format
                assert old.stop() == 0
                new.wait_until_ready(START_SECONDS)
                assert new.status(START_SECONDS)["format"] == FORMAT
            finally:
                new.kill()
