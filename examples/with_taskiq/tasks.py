"""Taskiq tasks with Coordinator as the broker."""

import asyncio

from coordinator_sdk.contrib.taskiq import Broker, ResultBackend

broker = Broker("shop").with_result_backend(ResultBackend())


@broker.task
async def bill(customer: str, cents: int) -> str:
    return f"{customer} owes {cents / 100:.2f}"


async def main() -> None:
    await broker.startup()
    task = await bill.kiq("ada", 1250)
    result = await task.wait_result(timeout=30)
    print(result.return_value)
    await broker.shutdown()


if __name__ == "__main__":
    asyncio.run(main())
