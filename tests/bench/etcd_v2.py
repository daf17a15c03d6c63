"""The v2 API's rates compared with etcd's, and the delays that a very large directory causes."""

from __future__ import annotations

import argparse
import asyncio
import re
import statistics
import sys
import tempfile
import time
from collections.abc import Awaitable
from pathlib import Path

from coordinator_sdk.testing import CoordinatorProcess
from tests.bench.report import ROOT
from tests.compat.applications.application import command, printed_version
from tests.compat.etcd import EtcdServer, running_etcd
from tests.compat.etcd_v2.client import Keys

ETCD = ROOT / ".data/bench-peers/etcd/usr/bin/etcd"
RATIO_MIN = 0.5
DELAY_MS_MAX = 100
ROUNDS = 3
KEYS = 100


async def rate(url: str, method: str, connections: int, form: Path) -> float:
    """Return the requests per second that h2load reaches over HTTP/1.1."""
    count = 2000 if connections == 1 else 12_800
    words = ["h2load", "--h1", f"-c{connections}", f"-n{count}"]
    if method == "PUT":
        words += ["-d", str(form), "-H", ":method: PUT"]
        words += ["-H", "content-type: application/x-www-form-urlencoded"]
    _, printed = await command(*words, *(f"{url}/v2/keys/bench/{n}" for n in range(KEYS)))
    assert f"status codes: {count} 2xx" in printed, printed
    return float(re.findall(r"([\d.]+) req/s", printed)[0])


async def compare_rates(our_url: str, their_url: str, folder: Path) -> bool:
    """Print the median rates of alternating rounds; return whether all ratios meet the limit."""
    form, ratios = folder / "form", []
    form.write_text("value=" + "v" * 256)
    for method in ("PUT", "GET"):
        for connections in (1, 64):
            rates = [
                await rate(url, method, connections, form) for url in (our_url, their_url) * ROUNDS
            ]
            ours, theirs = statistics.median(rates[::2]), statistics.median(rates[1::2])
            ratios.append(ours / theirs)
            print(f"{method} x{connections}: {ours:.0f}/s, etcd {theirs:.0f}/s ({ratios[-1]:.2f})")
    return min(ratios) >= RATIO_MIN


async def longest_delay_ms(keys: Keys, work: Awaitable[object]) -> float:
    """Return the longest time of another client's writes until the work is done."""
    task, longest = asyncio.ensure_future(work), 0.0
    while not task.done():
        began = time.monotonic()
        await keys.write("/bystander")
        longest = max(longest, time.monotonic() - began)
    return longest * 1000


async def measure_delays(url: str) -> bool:
    """List and delete 100,000 keys under a wait; return whether all delays meet the limit."""
    delays = []
    stored = '{"node":"key","created":0,"value":"v"}'
    async with Keys(url) as keys:
        for part, count in (("a", 50_000), ("b", 40_000), ("c", 10_000)):
            await keys.write(f"/large/{part}", dir=True)
            for start in range(0, count, 125):
                names = (f"/_v2/large/{part}/{n}/" for n in range(start, start + 125))
                puts = [{"type": "put", "key": name, "value": stored} for name in names]
                (await keys.post(f"{url}/v1/kv/txn", json={"success": puts})).raise_for_status()
        async with keys.events("/large", recursive=True):
            for method, path in (
                ("GET", "/large/a"),
                ("GET", "/large"),
                ("DELETE", "/large"),
                ("DELETE", "/large/c"),
            ):
                request = asyncio.create_task(keys.request(method, f"{path}?recursive=true"))
                delays.append(
                    await longest_delay_ms(keys, asyncio.gather(request, asyncio.sleep(1)))
                )
                response = request.result()
                outcome = f"{response.status_code} in {response.elapsed.total_seconds():.3f} s"
                print(f"{method} {path}: {outcome}, longest other write {delays[-1]:.0f} ms")
    return max(delays) <= DELAY_MS_MAX


async def run(folder: Path) -> bool:
    """Measure one member of each system; return whether all limits are met."""
    print(f"etcd {await printed_version(ETCD, '--version')}")
    with CoordinatorProcess(folder / "data", options=["--enable-v2"]) as member:
        async with running_etcd(EtcdServer(ETCD, folder, "--enable-v2")) as etcd:
            is_fast = await compare_rates(member.url, etcd.url, folder)
        return await measure_delays(member.url) and is_fast


def main() -> int:
    """Run the benchmark, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="fail if a limit is exceeded")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        return int(not asyncio.run(run(Path(folder))) and arguments.check)


if __name__ == "__main__":
    sys.exit(main())
