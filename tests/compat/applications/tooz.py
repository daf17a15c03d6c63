"""tooz, OpenStack's library for coordination: its own tests of what etcd does for it."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree

from tests.compat.applications.application import Application, command
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster


def outcomes(report: Path) -> Checks:
    """Read a report in JUnit's format."""
    checks = Checks()
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}"
        wrong = case.find("failure") if case.find("failure") is not None else case.find("error")
        if wrong is not None:
            checks.failed[name] = (wrong.get("message") or "").strip()
        elif case.find("skipped") is not None:
            checks.skipped.append(name)
        else:
            checks.passed.append(name)
    return checks


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Run the tests that its package has of everything that a driver does."""
    report = folder / "tooz.xml"
    status, printed = await command(
        *(installed / TOOZ.program, "-m", "pytest", "-q", "-p", "no:cacheprovider"),
        *(f"--junitxml={report}", "--pyargs", "tooz.tests.test_coordination"),
        *("tooz.tests.test_partitioner", "tooz.tests.drivers.test_etcd3gw"),
        folder=folder,
        TOOZ_TEST_URL=f"etcd3+http://{members.endpoints[0]}?api_version=v3",
    )
    (folder / "tooz.log").write_text(printed)
    assert report.exists(), f"pytest ended with {status}: {printed}"
    return outcomes(report)


TOOZ = Application(
    "tooz",
    "Upstream functional tests with the etcd3gw driver",
    "tooz/bin/python",
    ("-m", "pip", "show", "tooz"),
    run,
)
