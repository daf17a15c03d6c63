"""The untrusted connections, in a process of their own so that they do not delay the lock client.

The program reads its settings as JSON, prints ``ready``, and finally prints the outcomes as JSON.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import sys
from collections import Counter
from contextlib import aclosing, suppress

from websockets.exceptions import WebSocketException

from tests.drill.visitors.front_ends import FRONT_ENDS, Endpoint, Messages
from tests.drill.visitors.requests import KINDS, Kind


async def _repeat(
    endpoint: Endpoint, token: str, kind: Kind, messages: Messages, seen: Counter[str]
) -> None:
    """Keep one connection busy, and replace it whenever the member ends it."""
    while True:
        connection = FRONT_ENDS[kind.front_end](endpoint, token, kind.target, messages)
        try:
            async with aclosing(connection) as outcomes:
                async for outcome in outcomes:
                    seen[outcome] += 1
        except (OSError, EOFError, WebSocketException):
            seen["disconnected"] += 1


async def crowd(
    port: int, ca_file: str, tokens: list[str], seconds: float
) -> dict[str, Counter[str]]:
    """Run a connection for each token, of which every second one does not present it."""
    endpoint = Endpoint(port, ca_file)
    sized = [
        (name, kind.messages(is_over=is_over))
        for is_over in (False, True)
        for name, kind in KINDS.items()
    ]
    plans = itertools.cycle(itertools.product(sized, ("visitor", "anonymous")))
    outcomes: dict[str, Counter[str]] = {}
    print("ready", flush=True)
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds), asyncio.TaskGroup() as tasks:
            for token, ((name, messages), caller) in zip(tokens, plans, strict=False):
                seen = outcomes.setdefault(f"{caller} {name}", Counter())
                credential = token if caller == "visitor" else ""
                repeated = itertools.cycle(messages)
                tasks.create_task(_repeat(endpoint, credential, KINDS[name], repeated, seen))
    return outcomes


if __name__ == "__main__":
    print(json.dumps(asyncio.run(crowd(**json.load(sys.stdin)))))
