"""Programs made for etcd do here what they do on a real etcd."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import msgspec
import pytest

from tests.compat.applications import isolated
from tests.compat.applications.all import APPLICATIONS
from tests.compat.applications.application import NotInstalled, command, printed_version
from tests.compat.applications.checks import Checks
from tests.compat.applications.page import Row
from tests.compat.etcd import etcd_program

WHOLE = "COMPAT_WHOLE" in os.environ
"""Whether `make compat` runs; the build server does a part, and without a real etcd beside it."""

HERE = (sys.executable, "-m", "coordinator.cli.etcd")
KEPT = 20_000
"""How much of what an application printed is shown after a failure."""

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(3000)]


async def outcome(name: str, folder: Path, installed: Path, serve: Sequence[str | Path]) -> Checks:
    """Run an application with members that a command starts."""
    words = isolated.isolated(
        "tests.compat.applications.inside",
        *(name, "whole" if WHOLE else "quick", str(folder), str(installed), *map(str, serve)),
    )
    status, printed = await command(*words, folder=Path(__file__).parents[2])
    assert status == 0, printed[-KEPT:]
    return msgspec.json.decode((folder / "checks.json").read_bytes(), type=Checks)


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=() if application.quick else pytest.mark.nightly)
        for name, application in APPLICATIONS.items()
    ],
)
async def test_an_application_behaves_as_on_etcd(
    name: str, tmp_path: Path, repository: Path, record_property: Callable[[str, object], None]
) -> None:
    """Whatever passes on a real etcd passes here."""
    application = APPLICATIONS[name]
    if not (WHOLE or application.quick):
        pytest.skip(f"{application.title} is left to `make compat`")
    if not isolated.is_possible():
        pytest.skip("this machine gives no network of one's own: unshare --user --net")
    installed = Path(os.environ.get("COMPAT_CLIENTS", repository / ".data" / "compat-clients"))
    try:
        release = await application.release(installed)
    except NotInstalled as error:
        pytest.skip(str(error))
    if not WHOLE:
        here = await outcome(name, tmp_path / "here", installed, HERE)
        assert here.failed == {}
        assert here.passed
        return
    etcd = etcd_program(repository)
    async with asyncio.TaskGroup() as both:
        ours = both.create_task(outcome(name, tmp_path / "here", installed, HERE))
        theirs = both.create_task(outcome(name, tmp_path / "etcd", installed, (etcd,)))
    here, on_etcd = ours.result(), theirs.result()
    etcd_release = await printed_version(etcd, "--version")
    row = Row(application.title, release, application.about, etcd_release, on_etcd, here)
    record_property("application", msgspec.json.encode(row).decode())
    assert on_etcd.passed
    assert {what: why for what, why in here.failed.items() if what in on_etcd.passed} == {}
