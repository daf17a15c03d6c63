"""npm's etcd3, the client of programs in Node.js: everything that it offers."""

from __future__ import annotations

import shutil
from pathlib import Path

import msgspec

from tests.compat.applications.application import Application, NotInstalled, command
from tests.compat.applications.checks import Checks
from tests.compat.applications.members import StaticCluster

DRIVER = Path(__file__).parents[1] / "clients" / "drive_etcd3.mjs"
PACKAGE = "node/node_modules/etcd3/package.json"


def node() -> Path:
    """Find Node.js."""
    if not (program := shutil.which("node")):
        raise NotInstalled("Node.js is not installed")
    return Path(program)


async def run(members: StaticCluster, installed: Path, folder: Path) -> Checks:
    """Make its calls in a process of Node."""
    status, printed = await command(
        node(), DRIVER, installed / "node", *members.endpoints, folder=folder
    )
    assert status == 0, printed
    return msgspec.json.decode(printed[printed.index('{"passed"') :], type=Checks)


NODE = Application(
    "etcd3 (npm)",
    "Keys, transactions, watches, leases, locks, elections, users",
    PACKAGE,
    (),
    run,
    quick=run,
    needs=node,
)
