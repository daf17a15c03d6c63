"""Stand-ins for `ssh` and `systemctl`, with which a folder acts as a machine.

Run as ``commands.py NAME ARGUMENT...``. Users, ownership and the unit's sandbox are not simulated.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import socket
import subprocess
import sys
import time
from pathlib import Path

import psutil

ABSOLUTE_PATH = re.compile(r"""(?<![^\s"'=<>(])/(?!dev/)""")
SLOW_SITE = str(Path(__file__).parents[2] / "support/slow_site")
"""Gives members realistic syncs; see `tests.support.slow_disk`."""
UNIT = "etc/systemd/system/coordinator.service"
SETTINGS = "etc/coordinator/coordinator.toml"
RESTARTS_LEFT = "restarts-left"
"""If the site has this file, restarts fail after the number in it."""


def confine(text: str, machine: Path) -> str:
    """Move absolute paths into a machine's folder, and give it its own loopback address."""
    network, _, number = machine.name.rpartition(".")
    text = text.replace("127.0.0.1", f"{network}.{100 + int(number)}")
    return ABSOLUTE_PATH.sub(f"{machine}/", text)


def _confined_copy(settings: Path, machine: Path) -> str:
    """Return the path of a settings file whose paths lead into a machine's folder."""
    copy = machine / "run/settings.toml"
    copy.write_text(confine(settings.read_text(), machine))
    return str(copy)


def member_process(machine: Path) -> psutil.Process | None:
    """Return the member that runs on a machine, if any."""
    with contextlib.suppress(FileNotFoundError, psutil.Error):
        process = psutil.Process(int((machine / "run/pid").read_text()))
        if process.status() != psutil.STATUS_ZOMBIE and Path(process.cwd()).is_relative_to(machine):
            return process
    return None


def ssh(*arguments: str) -> int:
    """Run a command on a machine, without the caller's credentials and endpoints."""
    target, *words = arguments[1:] if arguments[0] == "-t" else arguments
    site = Path(os.environ["SITE"])
    user, _, host = target.partition("@")
    machine = site / host
    environment = {
        "PATH": f"{site}/bin:{machine}/usr/local/bin:{os.defpath}",
        "HOME": str(machine),
        "USER": user,
        **{name: value for name, value in os.environ.items() if name.endswith("_TIMEOUT")},
        "COORDCTL_ENDPOINTS": confine(os.environ["DEFAULT_ENDPOINT"], machine),
    }
    script, settings = confine(" ".join(words), machine), machine / SETTINGS
    if "config show" in script and settings.exists():
        script = script.replace(str(settings), _confined_copy(settings, machine))
    command = ["sh", "-c", script]
    piped = sys.stdin.buffer.read()  # As with SSH, a redirected file arrives as a pipe.
    return subprocess.run(command, cwd=machine, env=environment, input=piped).returncode


def systemctl(*arguments: str) -> int:
    """Control the installed unit. A member that exits is not restarted, so the drill notices."""
    machine = Path.home()
    saved = machine / "run/environment"
    variables = json.loads(saved.read_text()) if saved.exists() else {}
    match arguments:
        case ["daemon-reload"]:
            pass
        case ["set-environment", assignment]:
            name, _, value = assignment.partition("=")
            variables[name] = value
        case ["unset-environment", name]:
            del variables[name]
        case ["start", "coordinator"] | ["enable", "--now", "coordinator"]:
            _start(machine, variables)
        case ["stop", "coordinator"] | ["disable", "--now", "coordinator"]:
            _stop(machine)
        case ["restart", "coordinator"]:
            _count_restart(machine.parent / RESTARTS_LEFT)
            _stop(machine)
            _start(machine, variables)
        case _:
            sys.exit(f"systemctl {arguments} is not simulated")
    saved.write_text(json.dumps(variables))
    return 0


def _count_restart(limit: Path) -> None:
    if limit.exists():
        left = int(limit.read_text())
        if not left:
            sys.exit("the drill refuses this restart")
        limit.write_text(str(left - 1))


def _start(machine: Path, variables: dict[str, str]) -> None:
    """Run the unit's command, and wait for its readiness notification."""
    if member_process(machine):
        return
    text = confine((machine / UNIT).read_text(), machine)
    unit = dict(re.findall(r"^(\w+)=(.*)$", text, re.MULTILINE))
    command = shlex.split(unit["ExecStart"])
    place = command.index("--config-file") + 1
    command[place] = _confined_copy(Path(command[place]), machine)
    with (
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications,
        (machine.parent / f"logs/{machine.name}.log").open("ab") as log,
    ):
        notifications.bind(f"\0drill-{machine.name}")
        notifications.settimeout(0.2)
        process = subprocess.Popen(
            command,
            cwd=unit["WorkingDirectory"],
            env={**variables, "NOTIFY_SOCKET": f"@drill-{machine.name}", "PYTHONPATH": SLOW_SITE},
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
        (machine / "run/pid").write_text(str(process.pid))
        while process.poll() is None:
            with contextlib.suppress(TimeoutError):
                if b"READY=1" in notifications.recv(4096):
                    return
    sys.exit(f"{machine.name}: the member exited with status {process.returncode}")


def _stop(machine: Path) -> None:
    if process := member_process(machine):
        process.terminate()
    while member_process(machine):
        time.sleep(0.05)


if __name__ == "__main__":
    sys.exit({"ssh": ssh, "systemctl": systemctl}[sys.argv[1]](*sys.argv[2:]))
