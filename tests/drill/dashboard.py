"""The dashboard in a browser: a killed leader, changes, and more of everything than is usual."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import psutil
from playwright.async_api import Page, async_playwright

from coordinator_sdk import Client, ops
from coordinator_sdk.testing import ClusterProcess, running_cluster
from tests.dashboard.browser import PROGRAMS

LEADER_MS_MAX = 1000
CHANGE_MS_MAX = 500
TASK_MS_MAX = 200
TAB_PERCENT_MAX = 1.0
"""Of one core, of any member, for a tab that is open at one of them."""
RATE_SHARE_MIN = 0.9
"""How much of the messages a second there must have been for the figure to count."""
CHANGES = 20
KEYS_PER_CHANGE = 100
CHANGES_AT_ONCE = 8
BATCHES_PER_SECOND = 20

WATCHING = """
window.tasks = [];
new PerformanceObserver((list) => {
  for (const task of list.getEntries()) window.tasks.push(Math.round(task.duration));
}).observe({ entryTypes: ["longtask"] });
"""


@dataclass(frozen=True)
class Scale:
    """How much of everything there is."""

    waiters: int = 200
    instances: int = 2000
    messages_per_second: int = 2000
    keys: int = 1_000_000
    seconds: float = 30.0


async def dashboard(scratch: Path, scale: Scale | None = None) -> dict[str, Any]:
    """Measure what somebody at the dashboard sees, and how busy the browser gets."""
    scale = scale or Scale()
    with running_cluster(scratch / "cluster") as cluster:
        async with _page() as page:
            tab = await _tab_cost(page, cluster, scale.seconds)
            change_ms = await _changes(page, cluster)
            tasks = {}
            rate = 0.0
            async with Client(*cluster.urls) as client:
                for name, fill, place in _loads(scale):
                    began, before = time.monotonic(), await _published(client)
                    tasks[name] = await _watch(page, cluster, client, fill, place, scale.seconds)
                    messages = await _published(client) - before
                    rate = max(rate, messages / (time.monotonic() - began))
            leader_ms = await _killed_leader(page, cluster)
    report = {
        "change_shown_ms": {
            "median": sorted(change_ms)[len(change_ms) // 2],
            "worst": max(change_ms),
        },
        "killed_leader_shown_ms": leader_ms,
        "longest_task_ms": {name: max(found, default=0) for name, found in tasks.items()},
        "tab": tab,
        "messages_per_second": round(rate),
        "scale": {"waiters": scale.waiters, "instances": scale.instances, "keys": scale.keys},
    }
    report["passed"] = (
        max(change_ms) < CHANGE_MS_MAX
        and max(leader_ms.values()) < LEADER_MS_MAX
        and all(task <= TASK_MS_MAX for found in tasks.values() for task in found)
        and tab["percent_of_a_core"] < TAB_PERCENT_MAX
        and tab["revisions"] == 0
        and rate >= RATE_SHARE_MIN * scale.messages_per_second
    )
    return report


@contextlib.asynccontextmanager
async def _page() -> AsyncIterator[Page]:
    whole_first = (*PROGRAMS[1:], PROGRAMS[0])  # What is measured is what people have.
    program = next(path for name in whole_first if (path := shutil.which(name)))
    flags = ["--no-sandbox"] if os.geteuid() == 0 else []
    async with async_playwright() as playwright:
        browser = await playwright.chromium.launch(executable_path=program, args=flags)
        page = await browser.new_page(viewport={"width": 1320, "height": 900})
        await page.add_init_script(WATCHING)
        yield page
        await browser.close()


async def _open(page: Page, url: str, place: str) -> None:
    await page.goto("about:blank")
    await page.goto(f"{url}/#/{place}")
    await page.wait_for_selector(".state[data-state='live']")
    await page.wait_for_selector("html[data-complete='true']", state="attached")


async def _tab_cost(page: Page, cluster: ClusterProcess, seconds: float) -> dict[str, float]:
    """Measure what an Overview that nobody touches takes of the members, besides their idling."""
    async with Client(*cluster.urls) as client:
        before = (await client.kv.range("drill")).revision
        await page.goto("about:blank")
        idle = await _processor(cluster, seconds)
        await _open(page, cluster.followers()[0].url, "overview")
        watched = await _processor(cluster, seconds)
        revisions = (await client.kv.range("drill")).revision - before
    costs = [after - before for before, after in zip(idle, watched, strict=True)]
    return {
        "percent_of_a_core": round(max(costs), 2),
        "idle_percent_of_a_core": round(max(idle), 2),
        "revisions": revisions,
    }


async def _processor(cluster: ClusterProcess, seconds: float) -> list[float]:
    """Give what each member takes of a core, in percent."""

    def taken() -> list[float]:
        times = [psutil.Process(member.pid).cpu_times() for member in cluster.members]
        return [one.user + one.system for one in times]

    began, before = time.monotonic(), taken()
    await asyncio.sleep(seconds)
    after, lasted = taken(), time.monotonic() - began
    return [100 * (now - then) / lasted for then, now in zip(before, after, strict=True)]


async def _published(client: Client) -> int:
    """Give how many messages the busy topic has had."""
    return sum(topic.last_sequence for topic in await client.topics.list() if topic.topic == "busy")


async def _changes(page: Page, cluster: ClusterProcess) -> list[float]:
    """Measure from an acknowledged write until the page shows it."""
    found = []
    await _open(page, cluster.followers()[0].url, "keys")
    async with Client(*cluster.urls) as client:
        for number in range(CHANGES):
            await client.kv.put(f"drill-{number}", b"1")
            began = time.monotonic()
            await page.wait_for_function(
                "(name) => document.querySelector('main').innerText.includes(name)",
                arg=f"drill-{number}",
            )
            found.append(round(1000 * (time.monotonic() - began), 1))
    return found


async def _killed_leader(page: Page, cluster: ClusterProcess) -> dict[str, float]:
    """Kill the leader while its own page, and then another member's, is looked at."""
    found = {}
    for kind in ("at a follower", "at the leader itself"):
        leader = cluster.leader()
        member = leader if "itself" in kind else cluster.followers()[0]
        await _open(page, member.url, "cluster")
        await page.wait_for_selector(f"[data-member='{leader.name}'][data-role='leader']")
        leader.kill()
        began = time.monotonic()
        await page.wait_for_function(
            """(name) => {
                const live = document.querySelector(".state").dataset.state === "live";
                const leads = document.querySelector("[data-fact=leader]")?.innerText.trim();
                return live && leads && leads !== "none" && leads !== name;
            }""",
            arg=leader.name,
        )
        found[kind] = round(1000 * (time.monotonic() - began), 1)
        await asyncio.to_thread(leader.start)
    return found


Fill = Callable[[Client, contextlib.AsyncExitStack], Awaitable[None]]


def _loads(scale: Scale) -> list[tuple[str, Fill, str]]:
    async def waiters(client: Client, stack: contextlib.AsyncExitStack) -> None:
        await stack.enter_async_context(client.locks.lock("crowded", owner="holder"))
        for number in range(scale.waiters):
            lock = client.locks.lock("crowded", owner=f"waiter-{number}")
            _in_background(stack, lock.acquire())
        while (await client.locks.get("crowded")).waiting < scale.waiters:  # noqa: ASYNC110
            await asyncio.sleep(0.05)

    async def instances(client: Client, stack: contextlib.AsyncExitStack) -> None:
        await asyncio.gather(
            *(
                client.services.register(
                    "large", instance=f"instance-{number}", address="10.0.0.1", port=number + 1
                )
                for number in range(scale.instances)
            )
        )

    async def messages(client: Client, stack: contextlib.AsyncExitStack) -> None:
        size = max(1, scale.messages_per_second // BATCHES_PER_SECOND)

        async def publish() -> None:
            loop = asyncio.get_running_loop()
            due = loop.time()
            while True:
                await asyncio.gather(
                    *(client.topics.publish("busy", b'{"id": 1}') for _ in range(size))
                )
                due += 1 / BATCHES_PER_SECOND
                await asyncio.sleep(max(0.0, due - loop.time()))

        await client.topics.publish("busy", b"first")
        _in_background(stack, publish())

    async def keys(client: Client, stack: contextlib.AsyncExitStack) -> None:
        numbers = iter(range(0, scale.keys, KEYS_PER_CHANGE))

        async def write() -> None:
            for first in numbers:
                some = range(first, min(first + KEYS_PER_CHANGE, scale.keys))
                await client.kv.txn(
                    success=[ops.put(f"many/{one // 1000}/{one}", b"value") for one in some]
                )

        await asyncio.gather(*(write() for _ in range(CHANGES_AT_ONCE)))

    return [
        ("a lock with many waiters", waiters, "locks/crowded"),
        ("a service with many instances", instances, "services/large"),
        ("a topic with many messages", messages, "topics/busy"),
        ("many keys", keys, "keys/key/many%2F7%2F7000"),
    ]


def _in_background(stack: contextlib.AsyncExitStack, work: Any) -> None:
    task = asyncio.ensure_future(work)

    async def end() -> None:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    stack.push_async_callback(end)


async def _watch(
    page: Page, cluster: ClusterProcess, client: Client, fill: Fill, place: str, seconds: float
) -> list[int]:
    """Give the long tasks of the browser while a page with something large opens and shows it."""
    async with contextlib.AsyncExitStack() as stack:
        await fill(client, stack)
        await _open(page, cluster.urls[0], place)
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            await page.mouse.move(700, 500)
            await page.mouse.wheel(0, 400)
            await asyncio.sleep(0.5)
        tasks: list[int] = await page.evaluate("window.tasks")
        return tasks
