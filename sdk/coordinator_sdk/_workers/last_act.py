"""End the process by SIGTERM, and send its last requests once none of its code can run any more.

Python can stop neither a thread nor a call into C, so a process that resigned and then exited would
work beside its successor for a moment. ``exec`` ends all threads at once and keeps the sockets. It
also keeps the process ID, so unlike a helper process it works for process 1 of a container.
"""

from __future__ import annotations

import os
import signal
import sys
from typing import NoReturn

# It waits for an answer, because a member may drop the requests of a closed connection.
_PROGRAM = """
import os, select, signal, sys
try:
    descriptors = [int(argument) for argument in sys.argv[1:]]
    for requests, connection in zip(descriptors[::2], descriptors[1::2]):
        answers = select.poll()
        answers.register(connection, select.POLLIN)
        try:
            while answers.poll(0) and os.read(connection, 1 << 20):
                pass
            os.write(connection, os.read(requests, 1 << 20))
            answers.poll(1000)
        except OSError:
            pass
finally:
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    signal.raise_signal(signal.SIGTERM)
    os._exit(128 + signal.SIGTERM)
"""


def end_process(descriptors: list[int]) -> NoReturn:
    """Send what `ClusterConnection.set_aside` has returned, and terminate; in any thread.

    If that is impossible, nothing is sent, and the sessions expire as after a crash.
    """
    try:
        # The executable of a frozen application is the application itself.
        if not getattr(sys, "frozen", False):
            # SIGTERM often arrives twice, and interval timers outlive their handlers.
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
            for descriptor in descriptors:
                os.set_inheritable(descriptor, True)
            arguments = [sys.executable, "-SPc", _PROGRAM, *map(str, descriptors)]
            os.execv(sys.executable, arguments)
    finally:
        os._exit(128 + signal.SIGTERM)
