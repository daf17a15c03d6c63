"""A script's step or daemon, which reports in files and runs until the file ``finish`` exists.

``step`` survives every signal, as if it were cleaning up. A ``daemon`` leaves the signals alone.
"""

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

role, *options = sys.argv[1:]


def report(event: str) -> None:
    """Create the file that stands for an event."""
    if "counts" in options and Path(f"{role}.{event}").exists():
        event += "-again"
    Path(f"{role}.{event}").touch()


if role == "step":
    for name in ("SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM", "SIGUSR1"):
        if signal.getsignal(signal.Signals[name]) != signal.SIG_IGN or "handles-all" in options:
            signal.signal(signal.Signals[name], lambda n, _: report(signal.Signals(n).name))
if "launches" in options:
    subprocess.Popen([sys.executable, "-IS", __file__, "daemon"], start_new_session=True)
if "detaches-late" in options:
    signal.signal(signal.SIGTERM, lambda *_: os.setsid())
Path(f"{role}-pid").write_text(str(os.getpid()))

# A daemon has its own file, so that it outlives the command.
finish = Path("finish" if role == "step" else "finish-daemon")
deadline = time.monotonic() + 120
while not finish.exists() and time.monotonic() < deadline:
    time.sleep(0.02)
report("finished")
