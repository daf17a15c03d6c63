"""A stand-in for `ssh`, with which a folder acts as a machine for the installation scripts.

Run as ``confined_ssh.py USER@MACHINE COMMAND``. It needs no privileges, and runs no member.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

ABSOLUTE_PATH = re.compile(r"""(?<![^\s"'=<>(])/(?!dev/)""")


def confine(text: str, machine: Path) -> str:
    """Move absolute paths into a machine's folder."""
    return ABSOLUTE_PATH.sub(f"{machine}/", text)


def ssh(target: str, script: str) -> int:
    """Run a command on a machine, without the caller's credentials and endpoints."""
    site = Path(os.environ["SITE"])
    user, _, host = target.partition("@")
    machine = site / host
    environment = {
        "PATH": f"{site}/bin:{machine}/usr/local/bin:{os.defpath}",
        "HOME": str(machine),
        "USER": user,
    }
    command = ["sh", "-c", confine(script, machine)]
    piped = sys.stdin.buffer.read()  # As with SSH, a redirected file arrives as a pipe.
    return subprocess.run(command, cwd=machine, env=environment, input=piped).returncode


if __name__ == "__main__":
    sys.exit(ssh(*sys.argv[1:]))
