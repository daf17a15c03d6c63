"""Starts the order system against a running server, and stops it cleanly."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import signal
import sys

from coordinator.cli.hangup import stop_when_terminal_closes
from coordinator_sdk import Client, ConnectFailed

PARTS = {
    "viewer": "viewer",
    "store-1": "web",
    "store-2": "web",
    "backends": "backends",
    "worker-1": "worker",
    "worker-2": "worker",
    "worker-3": "worker",
    "scheduler-1": "scheduler",
    "scheduler-2": "scheduler",
    "supplier-1": "supplier",
    "supplier-2": "supplier",
    "customer": "customer",
}
LAST = ("viewer",)
"""Stopped after the others, so that it can show their shutdown."""
END_SECONDS = 6.0
TTL_SECONDS = 3.0
"""Shorter than the default, so that the demo replaces a killed part quickly."""

Processes = dict[str, asyncio.subprocess.Process]


def say(text: str) -> None:
    """Print a line, unless the terminal has closed."""
    with contextlib.suppress(OSError):
        print(text, flush=True)


async def find_coordinator() -> str:
    """Connect to a server and return its address."""
    async with Client(connect_timeout=3) as client:
        return client.endpoint


async def start(name: str, module: str) -> asyncio.subprocess.Process:
    """Start one part."""
    return await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        f"examples.order_system.{module}",
        env={"ORDERS_TTL": str(TTL_SECONDS), **os.environ, "COORDINATOR_APPLICATION": name},
        stdin=asyncio.subprocess.DEVNULL,
    )


async def end(processes: Processes) -> None:
    """Terminate the processes; kill those that do not exit in time."""
    for process in processes.values():
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.send_signal(signal.SIGTERM)
    waiting = [asyncio.ensure_future(process.wait()) for process in processes.values()]
    if not waiting:
        return
    await asyncio.wait(waiting, timeout=END_SECONDS)
    for name, process in processes.items():
        if process.returncode is None:
            say(f"{name} did not exit in time; killing it")
            process.kill()
    await asyncio.gather(*waiting)


async def report_exits(processes: Processes, stop: asyncio.Event) -> None:
    """Report each part that exits unexpectedly, and stop the demo once all parts have exited."""

    async def report(name: str, process: asyncio.subprocess.Process) -> None:
        code = await process.wait()
        if not stop.is_set():
            how = f"was killed by signal {-code}" if code < 0 else f"exited with status {code}"
            say(f"{name:<12} {how}")

    await asyncio.gather(*(report(name, process) for name, process in processes.items()))
    stop.set()


async def demo(seconds: float | None) -> int:
    """Run the system for ``seconds``, or until a signal arrives."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, stop.set)
    try:
        address = await find_coordinator()
    except ConnectFailed as error:
        print(f"{error}", file=sys.stderr)
        print("Start a server in another terminal with `make run`,", file=sys.stderr)
        print("or set COORDINATOR_ENDPOINTS=http://host:port", file=sys.stderr)
        return 1
    say(f"Open {address} in a browser to watch the order system. Ctrl-C stops it.")
    processes: Processes = {}
    try:
        for name, module in PARTS.items():
            processes[name] = await start(name, module)
            say(f"{name:<12} started, pid {processes[name].pid}")
        reporting = asyncio.create_task(report_exits(processes, stop))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await stop.wait()
        stop.set()
        reporting.cancel()
    finally:
        say("stopping")
        await end({name: process for name, process in processes.items() if name not in LAST})
        await end({name: process for name, process in processes.items() if name in LAST})
    codes = {name: process.returncode for name, process in processes.items()}
    failed = [f"{name}: {code}" for name, code in codes.items() if code and code > 0]
    say("all parts stopped" + (f"; failed: {', '.join(failed)}" if failed else ""))
    return 1 if failed else 0


def main() -> int:
    """Read the command line and run."""
    stop_when_terminal_closes()
    parser = argparse.ArgumentParser(
        prog="python -m examples.order_system",
        description="Run an order system with several processes. The server's address comes "
        "from COORDINATOR_ENDPOINTS.",
    )
    parser.add_argument(
        "--seconds", type=float, default=None, help="how long to run (default: until Ctrl-C)"
    )
    return asyncio.run(demo(parser.parse_args().seconds))


if __name__ == "__main__":
    sys.exit(main())
