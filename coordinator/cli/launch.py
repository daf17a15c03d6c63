"""The entry points of the programs. The servers ignore SIGHUP before their slow imports."""

from __future__ import annotations

import gc
import signal
import sys

from coordinator.cli.hangup import stop_when_terminal_closes


def coordinator() -> int:
    """Run ``coordinator``, and return its exit status."""
    # This is the image's entry point, and etcd's container commands name their program.
    if sys.argv[1:] and sys.argv[1].rpartition("/")[2] in ("coordinator-etcd", "etcd"):
        del sys.argv[1]
        return coordinator_etcd()
    if sys.argv[1:2] in (["serve"], ["agent"]):
        stop_when_terminal_closes()
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
    from coordinator.cli.serve import main

    return main()


def coordinator_etcd() -> int:
    """Run ``coordinator-etcd``, and return its exit status."""
    stop_when_terminal_closes()
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    from coordinator.cli.etcd import main

    return main()


def coordctl() -> int:
    """Run ``coordctl``, and return its exit status."""
    gc.disable()  # Modules are no garbage, and scanning them takes a tenth of a short command.
    from coordinator.cli.coordctl import main

    gc.freeze()
    gc.enable()
    return main()
