"""Build the manual in the background while ``make run`` already serves.

Installs the site generator first if it is missing. Errors go to the log file; until the manual is
built, a placeholder page says how to get it.
"""

from __future__ import annotations

import fcntl
import importlib.util
import os
import subprocess
import sys
from functools import partial
from typing import Final

from tools.manual.pages import ROOT

LOG: Final = ROOT / ".venv/.manual.log"
LOCK: Final = ROOT / "requirements-manual.lock"
INSTALL: Final = (
    *(sys.executable, "tools/with_folder_lock.py"),  # `make test` may install as well
    *(sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"),
    *("--retries", "1", "--timeout", "20", "--require-hashes", "--requirement", str(LOCK)),
)


def main() -> int:
    """Install and build, unless another process is already doing so."""
    with LOG.open("a") as log:
        try:
            fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return 0
        log.truncate(0)
        run = partial(subprocess.call, cwd=ROOT, stdout=log, stderr=log)
        if importlib.util.find_spec("zensical") is None and (status := run(INSTALL)):
            return status
        os.nice(19)  # Not earlier: other processes may be waiting for the installation.
        return run([sys.executable, "-m", "tools.manual"])


if __name__ == "__main__":
    sys.exit(main())
