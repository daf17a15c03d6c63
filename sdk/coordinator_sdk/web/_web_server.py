"""Tell where a web server listens, and whether a worker stops alone or with the whole server.

A lifespan ends in the same way in both cases, so this relies on what uvicorn, gunicorn and
hypercorn do. With other servers, and in any doubt, the whole server may be stopping.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._workers.sigterm import is_held
from ._own_ports import listeners

if TYPE_CHECKING:
    import socket
    from collections.abc import Iterable
    from multiprocessing.synchronize import Event


class WebServer:
    """The web server that runs this process; create it while the application starts.

    Attributes:
        is_supervised: Whether a parent process has started this one, and so perhaps other workers.
        is_recognized: Whether the server says which of the process's sockets are its own.
    """

    def __init__(self, port: int) -> None:
        self.is_supervised = _is_gunicorn() or _is_multiprocessing_child()
        self._parent = os.getppid()
        self._has_signal = False
        self._uvicorn = _uvicorn_server()
        self._hypercorn_shutdown = _hypercorn_shutdown_event()
        self._hypercorn_addresses = _addresses_of(_hypercorn_sockets())
        self.is_recognized = self._uvicorn is not None or bool(self._hypercorn_addresses)
        self.note_port(port)

    def note_port(self, port: int) -> None:
        """Record the application's port, whose sockets gunicorn's master shares."""
        self._inherited = _serving_sockets(port) if _is_gunicorn() else set()
        # A master that SIGUSR2 has started shares the port with the previous master's workers.
        self._has_sole_master = self.parent_keeps_listening() and "GUNICORN_PID" not in os.environ

    def addresses(self) -> list[tuple[str, int] | None]:
        """Return where a recognized server listens, once it has opened all its sockets.

        None stands for a Unix socket.
        """
        if getattr(self._uvicorn, "started", False):
            servers = getattr(self._uvicorn, "servers", ())
            return _addresses_of(each for server in servers for each in server.sockets or ())
        found = listeners()  # Hypercorn binds its sockets early, but listens after the startup.
        is_open = found is None or {each.address for each in found} >= {*self._hypercorn_addresses}
        return self._hypercorn_addresses if is_open else []

    @property
    def has_several_workers(self) -> bool:
        """Whether uvicorn is known to have been started with several workers."""
        return getattr(getattr(self._uvicorn, "config", None), "workers", 1) > 1

    def note_signal(self) -> None:
        """Record a SIGTERM that the server has not seen yet."""
        self._has_signal = True

    @property
    def was_asked_to_stop(self) -> bool:
        """Whether this worker is known to have received a signal to stop."""
        return self._has_signal or is_held() or bool(getattr(self._uvicorn, "should_exit", False))

    @property
    def has_seen_signal(self) -> bool:
        """Whether uvicorn is known to have handled SIGTERM or Ctrl-C."""
        return bool(getattr(self._uvicorn, "_captured_signals", ()))

    def is_stopping(self) -> bool:
        """Whether gunicorn's or hypercorn's master is known to be stopping all workers."""
        if self._hypercorn_shutdown is not None:
            return self._hypercorn_shutdown.is_set()
        return self._has_sole_master and not self.parent_keeps_listening()

    def recycles_worker(self) -> bool:
        """Whether a supervised uvicorn worker ends without a signal, which it does at its limit."""
        return self._uvicorn is not None and self.is_supervised and not self.was_asked_to_stop

    def parent_keeps_listening(self) -> bool:
        """Whether gunicorn's master has the port open; it closes the port first when it stops.

        This needs Linux, and a master that runs as the same user as its workers.
        """
        return bool(self._inherited) and self._inherited <= _open_files(self._parent)


def forget_signals() -> None:
    """Keep uvicorn from ending by the signal that stopped it, which looks like a clean stop."""
    getattr(_uvicorn_server(), "_captured_signals", []).clear()


def _uvicorn_server() -> object:
    # While uvicorn serves, a method of its `Server` handles the signals that stop it.
    server = getattr(signal.getsignal(signal.SIGINT), "__self__", None)
    return server if hasattr(server, "should_exit") else None


def is_hypercorn_worker() -> bool:
    """Return whether hypercorn has started this process, which then has no signal handler."""
    return "hypercorn" in sys.modules and _is_multiprocessing_child()


def _is_gunicorn() -> bool:
    software = os.environ.get("SERVER_SOFTWARE", "")  # The master sets it for its workers.
    return software.startswith("gunicorn") and "gunicorn.arbiter" in sys.modules


def _is_multiprocessing_child() -> bool:
    multiprocessing = sys.modules.get("multiprocessing")
    return multiprocessing is not None and multiprocessing.parent_process() is not None


def _hypercorn_shutdown_event() -> Event | None:
    """Return the event that hypercorn's master sets to stop all workers, but not to recycle one.

    A master that stops kills its remaining workers as soon as one has exited. A worker that was
    waiting for a successor would then never reach the application's shutdown code.
    """
    event: Event | None = _hypercorn_argument("shutdown_event")
    return event if hasattr(event, "is_set") else None


def _hypercorn_sockets() -> list[socket.socket]:
    sockets = _hypercorn_argument("sockets")
    return [*getattr(sockets, "secure_sockets", ()), *getattr(sockets, "insecure_sockets", ())]


def _hypercorn_argument(name: str) -> Any:
    """Return an argument that hypercorn's master has passed to this worker, or None."""
    if not is_hypercorn_worker():
        return None
    # No public API gives these to the application; docs/adr/README.md lists the alternatives.
    return getattr(sys.modules["multiprocessing"].current_process(), "_kwargs", {}).get(name)


def _addresses_of(sockets: Iterable[socket.socket]) -> list[tuple[str, int] | None]:
    names = [each.getsockname() for each in sockets]
    return [(name[0], name[1]) if isinstance(name, tuple) else None for name in names]


def _serving_sockets(port: int) -> set[str]:
    """Return the sockets that listen on a port or, if a proxy has that port, all that listen."""
    found = listeners() or []
    on_port = [each for each in found if each.address and each.address[1] == port]
    return {f"socket:[{each.inode}]" for each in on_port or found}


def _open_files(process: int) -> set[str]:
    """Return the names under which Linux lists the open files of a process."""
    names = set()
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{process}/fd").iterdir():
            with contextlib.suppress(OSError):  # It has just been closed.
                names.add(str(descriptor.readlink()))
    return names
