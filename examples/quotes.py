"""Requests and signals. Start any number of copies with `python -m examples.quotes`.

Each price request goes to one of the processes. Price changes are sent as signals, which reach
the current listeners and are not stored.

    coordctl topic request price honey
    coordctl topic listen 'quote.*'
"""

import asyncio
import random

from coordinator_sdk import Client, CoordinatorError, Question

prices = {"honey": 9.0, "bread": 3.5}


async def quote(question: Question) -> str:
    """Return a price; a KeyError reaches the caller as `AnswerFailed`."""
    return f"{prices[question.payload.decode()]:.2f}"


async def change_prices(client: Client) -> None:
    """Change one price each second, and signal it."""
    while True:
        await asyncio.sleep(1)
        item = random.choice(list(prices))
        prices[item] *= random.uniform(0.95, 1.05)
        try:
            await client.topics.signal(f"quote.{item}", f"{prices[item]:.2f}")
        except CoordinatorError as error:  # For example, the cluster is unreachable.
            print(f"could not signal the price of {item}: {error}", flush=True)


async def main() -> None:
    """Serve until the program is stopped."""
    async with Client() as client, asyncio.TaskGroup() as group:
        group.create_task(change_prices(client))
        group.create_task(client.topics.serve("price").handle(quote, workers=10))


if __name__ == "__main__":
    asyncio.run(main())
