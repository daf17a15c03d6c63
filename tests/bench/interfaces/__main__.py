"""Time every operation and the delivery to readers, through every interface.

``make bench NAME=interfaces ARGS="locks kv readers --only HTTP"`` runs a subset.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator, Sequence
from typing import Final

import uvloop

from coordinator.api.http.routes import operation_id
from coordinator.cli.server.open_files import raise_limit
from coordinator_sdk.protocol.sessions import SessionOpen
from tests.bench.interfaces import large, operations
from tests.bench.interfaces.command_line import Coordctl
from tests.bench.interfaces.interface import Interface, Target
from tests.bench.interfaces.json_clients import Http, JsonSocket, TypeScript
from tests.bench.interfaces.python_clients import AsyncClient, SyncClient
from tests.bench.interfaces.readers import time_deliveries
from tests.bench.interfaces.table import BASELINE, LARGE, SMALL, Table
from tests.leaks.connection import connected
from tests.support import production
from tests.support.namespaces import HOUR_MS

INTERFACES: Final = {
    kind.name: kind for kind in (AsyncClient, SyncClient, TypeScript, JsonSocket, Http, Coordctl)
}
READERS: Final = "readers"
PARTS: Final = [*sorted({*map(operations.family_of, operations.KINDS)}), READERS]
OTHER_FILES: Final = 2000
"""The open files beside the readers' sockets, such as the event loops of synchronous clients."""


@contextlib.contextmanager
def member() -> Iterator[Target]:
    """Run a member."""
    with (
        tempfile.TemporaryDirectory() as folder,
        production.ProductionCluster(folder, 1) as cluster,
    ):
        [process] = cluster.members
        token = production.prepare(process.url)
        yield Target(process.url, process.pid, token, _routes(process.url, token))


def _routes(url: str, token: str) -> dict[str, str]:
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}),
        urllib.request.HTTPSHandler(context=production.client_context()),
    )
    opener.addheaders = [("authorization", f"Bearer {token}")]
    with opener.open(f"{url}/openapi.json") as answer:
        by_id = {
            operation["operationId"]: f"{method.upper()} {path}"
            for path, methods in json.load(answer)["paths"].items()
            for method, operation in methods.items()
        }
    ids = {tag: operation_id(kind) for tag, kind in operations.KINDS.items()}
    return {tag: by_id[id] for tag, id in ids.items() if id in by_id}


def _announce(step: str) -> None:
    print(f"{time.strftime('%T')} {step}", file=sys.stderr, flush=True)


async def measure(
    target: Target, parts: Sequence[str], names: Sequence[str], rounds: int, readers: int
) -> str:
    """Run some parts through some interfaces, and return the report."""
    table, kinds = Table(), [INTERFACES[name] for name in names]
    interfaces: list[Interface] = [kind(target) for kind in kinds]
    async with connected(target.url) as shared, contextlib.AsyncExitStack() as stack:
        session = (await shared.call(SessionOpen(HOUR_MS, application="bench"))).session
        for interface in interfaces:
            await stack.enter_async_context(interface.stack)
            await interface.connect(1)
        for size in (SMALL, LARGE) if {*parts} - {READERS} else ():
            if size == LARGE:
                await large.populate(shared, session)
            for number in range(rounds):
                _announce(f"round {number + 1} with {size} inputs")
                for interface in interfaces:
                    if not (number and isinstance(interface, Coordctl)):
                        await operations.run_cycles(shared, session, interface, table, size, parts)
        for count in (1, readers) if READERS in parts else ():
            for kind in kinds:
                if count == 1 or kind.readers_max > 1:
                    _announce(f"{kind.name} with {count} readers")
                    await time_deliveries(shared, kind(target), table, count, rounds)
    lines = ["Median CPU time in microseconds, as member / client:", "", table.text(names), ""]
    for reason, tags in operations.missing(table, interfaces, parts).items():
        lines.append(f"- Not timed. {reason} {', '.join(tags)}")
    for kind in kinds if READERS in parts else ():
        if kind.readers_max < readers:
            lines.append(f"- {kind.name} had at most {kind.readers_max} of the {readers} readers.")
    return "\n".join(lines)


def main() -> None:
    """Run the benchmark, and print its report."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", help=f"any of {', '.join(PARTS)}; all by default")
    parser.add_argument("--only", nargs="+", choices=INTERFACES, default=list(INTERFACES))
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--readers", type=int, default=1000)
    options = parser.parse_args()
    if unknown := {*options.parts} - {*PARTS}:
        parser.error(f"parts: {', '.join(sorted(unknown))} must be among {', '.join(PARTS)}")
    if min(options.rounds, options.readers) < 1:
        parser.error("--rounds and --readers must be at least 1")
    raise_limit(options.readers + OTHER_FILES)
    names = list(dict.fromkeys([BASELINE, *options.only]))
    with member() as target:
        parts = options.parts or PARTS
        print(uvloop.run(measure(target, parts, names, options.rounds, options.readers)))


if __name__ == "__main__":
    main()
