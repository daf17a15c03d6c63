"""Forks processes for `tests.support.forked`: ``python -m tests.support.fork_server PROGRAM``.

Its standard input is a socket, on which it receives five file descriptors for each child. Three are
the standard streams, one has the arguments, and one is for reporting the process ID and the exit
code. The children of the program ``libraries`` are the fork servers of earlier releases, so this
module must not import the product before it knows which one.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import json
import os
import runpy
import select
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from typing import NoReturn

from tests.support.slow_site import sitecustomize

LIBRARIES = """
    aiosqlite alembic.command alembic.config cryptography.x509 fastapi jose.jwt msgspec
    prometheus_client sqlalchemy.dialects.sqlite sqlalchemy.ext.asyncio uvicorn uvloop websockets
""".split()
"""What the servers of all releases spend the most time importing."""


def _serve(forker: socket.socket) -> None:
    """Fork a child for each request. Only the children return."""
    news: dict[int, int] = {}
    exit_reader, exit_writer = socket.socketpair()
    exit_writer.setblocking(False)
    signal.set_wakeup_fd(exit_writer.fileno(), warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    gc.freeze()
    while True:
        ready, _, _ = select.select([forker, exit_reader], [], [])
        if exit_reader in ready:
            exit_reader.recv(4096)
            _report_exits(news)
        if forker not in ready:
            continue
        _, files, _, _ = socket.recv_fds(forker, 1, 5)
        if not files:
            sys.exit()
        *files, its_news = files
        child = os.fork()
        if child == 0:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGCHLD, signal.SIG_DFL)
            for other in (forker, exit_reader, exit_writer):
                other.close()
            for file in (its_news, *news.values()):
                os.close(file)
            _prepare(files)
            return
        for file in files:
            os.close(file)
        news[child] = its_news
        os.write(its_news, f"{child}\n".encode())


def _report_exits(news: dict[int, int]) -> None:
    """Report the exit code of each finished child to its requester."""
    while news:
        child, status = os.waitpid(-1, os.WNOHANG)
        if child == 0:
            return
        file = news.pop(child)
        with contextlib.suppress(BrokenPipeError):
            os.write(file, f"{os.waitstatus_to_exitcode(status)}\n".encode())
        os.close(file)


def _prepare(files: list[int]) -> None:
    """Set up the child as if a shell had started it."""
    with open(files.pop()) as request:
        args, environment, folder = json.load(request)
    for number, file in enumerate(files):
        os.dup2(file, number)
        os.close(file)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)
    if environment.get("PYTHONPATH") == os.path.dirname(sitecustomize.__file__):
        sitecustomize.install()
    time.tzset()
    sys.argv[1:] = args


def _end(code: int) -> NoReturn:
    """Exit as Python does, but without finalizing the objects inherited from the fork server."""
    threading._shutdown()  # type: ignore[attr-defined]
    atexit._run_exitfuncs()
    gc.collect()
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)


def _run_python() -> int:
    """Do what Python does with the arguments ``-c CODE ...`` or ``-m MODULE ...``."""
    option, target = sys.argv[1:3]
    sys.argv[:3] = [option]
    try:
        if option == "-c":
            exec(target, {"__name__": "__main__"})
        else:
            runpy.run_module(target, run_name="__main__", alter_sys=True)
    except SystemExit as end:  # `_end` exits much faster than Python.
        if isinstance(end.code, int):
            return end.code
        raise
    return 0


def _load_server() -> Callable[[], int]:
    """Import the server and run it briefly, so that children inherit warm caches."""
    import uvloop  # noqa: F401

    import coordinator.app  # noqa: F401
    from coordinator import metrics
    from coordinator.cli import serve
    from coordinator_sdk import testing

    if hasattr(testing, "embedded"):  # Earlier releases have none.
        with testing.embedded():
            pass

    def main() -> int:
        if sys.argv[1] in ("-c", "-m"):
            return _run_python()
        serve._BEGAN, metrics._STARTED = time.monotonic(), time.time()
        return serve.main()

    return main


if __name__ == "__main__":
    if sys.argv[1] == "libraries":
        for library in LIBRARIES:
            importlib.import_module(library)
        _serve(socket.socket(fileno=os.dup(0)))
        sys.path[:0] = os.environ["PYTHONPATH"].split(os.pathsep)
    elif sys.argv[1] == "coordinator":
        importlib.import_module("coordinator.cli.coordctl").build_parser()  # Restores need both.
    if sys.argv[1] == "coordinator":
        main = _load_server()
        _serve(socket.socket(fileno=os.dup(0)))
    else:
        from coordinator.cli import coordctl

        coordctl.build_parser()  # This imports all commands.
        main = coordctl.main
        _serve(socket.socket(fileno=os.dup(0)))
        __file__ = coordctl.__file__  # The SDK names a client after the main file.
    _end(main())
