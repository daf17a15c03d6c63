"""Recorded outputs of etcdctl: on one member, on three, and with coordctl."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.compat.etcd import PYPI, EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v3.starting import cluster, leader_of
from tests.compat.recorded import (
    as_for_coordctl,
    cases,
    corpora,
    differences,
    of_etcdctl,
    replayed,
    scenarios,
    without_padding,
)
from tests.support.forked import coordctl_file
from tests.support.member import running
from tests.support.platforms import socket_folder

ETCDCTL = shutil.which("etcdctl") or ""
URLS_EXIST, ID_EXISTS = "Peer URLs already exists", "member ID already exist"

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
needs_etcdctl = pytest.mark.skipif(not ETCDCTL, reason="etcdctl is not installed: make system-deps")


@needs_etcdctl
async def test_recorded_outputs_match_on_one_member(conformance_dir: Path, tmp_path: Path) -> None:
    """etcdctl prints against a member what it printed against etcd: every recorded line."""
    async with running(tmp_path / "data") as member:
        for corpus in corpora(conformance_dir):
            found = await replayed(corpus, member.port, tmp_path, ETCDCTL)
            assert found
            assert differences(found) == {}


@needs_etcdctl
@pytest.mark.process
async def test_recorded_outputs_match_on_three_members(
    conformance_dir: Path, tmp_path: Path
) -> None:
    """Against a follower of three, etcdctl prints the same, except about the members themselves."""
    async with cluster(tmp_path) as ports:
        leader = await leader_of(ports)
        follower = next(port for port in ports if port != leader)
        for corpus in corpora(conformance_dir):
            chosen = scenarios(corpus, without=["member"])
            found = await replayed(corpus, follower, tmp_path, ETCDCTL, chosen)
            assert found
            assert differences(found) == {}


@pytest.mark.process
async def test_outputs_match_with_etcdctl_of_another_release(
    conformance_dir: Path, tmp_path: Path, repository: Path
) -> None:
    """etcdctl 3.5 prints against a member what it prints against an etcd of its own release, in
    answer to every recorded line."""
    program = str(etcd_program(repository, PYPI, "etcdctl"))
    etcd = EtcdServer(etcd_program(repository, PYPI), tmp_path)
    async with running_etcd(etcd), running(tmp_path / "data") as member:
        for corpus in corpora(conformance_dir):
            wanted = without_padding(corpus, await replayed(corpus, etcd.port, tmp_path, program))
            assert len(wanted) > 100
            # etcd derives a member's id from its URLs and the current second. So it refuses the
            # second of two equal additions for its id, as recorded, only within the same second.
            for line in wanted:
                if line["id"] == "member.07" and line["got"]:
                    line["got"]["stderr"] = line["got"]["stderr"].replace(URLS_EXIST, ID_EXISTS)
            assert await replayed(corpus, member.port, tmp_path, program) == wanted


@pytest.mark.process
async def test_recorded_outputs_match_with_coordctl(
    conformance_dir: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """coordctl exits and prints as etcdctl did, except for etcdctl's own name and usage."""
    monkeypatch.setenv("COORDCTL_LOCK_STYLE", "etcd")  # ETCDCTL_API=3 alone selects no lock.
    with socket_folder() as folder, coordctl_file(Path(folder)) as program:
        async with running(tmp_path / "data") as member:
            for corpus in corpora(conformance_dir):
                copy = as_for_coordctl(corpus, tmp_path / "recorded")
                found = await replayed(copy, member.port, tmp_path, program, (), "--no-stderr")
                assert found
                assert differences(found, but=of_etcdctl(corpus)) == {}


def test_only_the_padding_of_an_id_is_ignored(conformance_dir: Path) -> None:
    """A short id of etcd is no difference; any other deviation in the same line still is."""
    for corpus in corpora(conformance_dir):
        for case in cases(corpus):
            if not case.get("expect", {}).get("stdout", "").startswith("Member "):
                continue
            padded = case["expect"] | {"stdout": case["expect"]["stdout"].replace(" ", "   ", 1)}
            for got, is_equal in ((padded, True), (padded | {"exit": 7}, False)):
                [line] = without_padding(corpus, [{"id": case["id"], "ok": False, "got": got}])
                assert line["ok"] == is_equal
