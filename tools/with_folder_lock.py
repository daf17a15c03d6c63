"""Run a command under an exclusive lock on the current folder.

``python tools/with_folder_lock.py COMMAND...`` keeps two terminals from installing into one
``.venv`` at once. The command finds ``HAS_FOLDER`` in its environment.
"""

from __future__ import annotations

import fcntl
import os
import sys


def main() -> None:
    """Wait for the folder's lock, then exec the command, which holds it until it exits."""
    folder = os.open(".", os.O_RDONLY)
    os.set_inheritable(folder, True)
    try:
        fcntl.flock(folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print("waiting for another process that installs here", file=sys.stderr, flush=True)
        fcntl.flock(folder, fcntl.LOCK_EX)
    except OSError:
        pass  # some network file systems can't lock a folder
    os.environ["HAS_FOLDER"] = "1"
    os.execvp(sys.argv[1], sys.argv[1:])


if __name__ == "__main__":
    main()
