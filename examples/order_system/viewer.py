"""Prints orders, reports, instance changes and leader changes as they happen."""

from __future__ import annotations

import asyncio
import json
import sys
import time
from typing import Any

from coordinator_sdk import Client, Instance, TopicMessage

from . import common

SYMBOLS = {"passing": "●", "warning": "▲", "critical": "✕", "draining": "○", "maintenance": "◌"}
_COLOURS = {"dim": "\x1b[2m", "green": "\x1b[32m", "yellow": "\x1b[33m", "cyan": "\x1b[36m"}


def show(symbol: str, text: str, colour: str = "") -> None:
    """Print one line; control characters in untrusted text are replaced."""
    clean = "".join(char if char.isprintable() else "?" for char in text)
    line = f"{time.strftime('%H:%M:%S')} {symbol} {clean}"
    if colour and sys.stdout.isatty():
        line = f"{_COLOURS[colour]}{line}\x1b[0m"
    print(f"{line}\n", end="", flush=True)  # one write, one line


async def orders(client: Client) -> None:
    """Show orders as they are placed and settled."""
    async for message in client.topics.subscribe("store.>", name="viewer", on_gap="continue"):
        fields = content(message)
        if message.topic == common.CREATED:
            by = message.headers.get("taken-by", "?")
            show("+", f"order {fields.get('id')}: {fields.get('item')}, taken by {by}", "dim")
        elif message.topic == common.SETTLED:
            show("✓", f"order {fields.get('id')}: settled by {fields.get('by')}", "green")


async def reports(client: Client) -> None:
    """Show the last report, and those that follow."""
    async for message in client.topics.subscribe(
        common.REPORTS, start="last", name="viewer", on_gap="continue"
    ):
        fields = content(message)
        number, settled = fields.get("number"), fields.get("settled")
        show("·", f"report {number} by {fields.get('by')}: {settled} orders are settled", "dim")


def content(message: TopicMessage) -> dict[str, Any]:
    """Return a message's JSON object; empty if the payload is something else."""
    try:
        fields = json.loads(message.payload)
    except ValueError:
        return {}
    return fields if isinstance(fields, dict) else {}


async def instances(client: Client) -> None:
    """Show instances as they are added, changed and removed."""
    previous: dict[str, Instance] = {}
    async for listed in client.services.watch(common.SERVICE, statuses=["*"]):
        now = {instance.instance: instance for instance in listed}
        for name, instance in now.items():
            before = previous.get(name)
            if before is None or before.status != instance.status:
                symbol = SYMBOLS.get(instance.status, "?")
                why = f" ({instance.status_reason})" if instance.status_reason else ""
                show(symbol, f"instance {name} is {instance.status}{why}", "cyan")
        for name in previous.keys() - now.keys():
            show("✕", f"instance {name} was removed", "yellow")
        previous = now


async def leaders(client: Client) -> None:
    """Show who leads the schedulers."""
    token = 0
    async for change in client.elections.observe(common.ELECTION):
        if change.leader is None:
            show("◇", "the schedulers have no leader", "yellow")
        elif change.leader.token != token:
            token = change.leader.token
            value = change.leader.value.decode(errors="replace")
            show("◆", f"{value} leads the schedulers, token {token}", "cyan")


async def work(client: Client) -> None:
    """Follow all four streams concurrently."""
    async with asyncio.TaskGroup() as group:
        for follower in (orders, reports, instances, leaders):
            group.create_task(follower(client))


if __name__ == "__main__":
    common.run(work)
