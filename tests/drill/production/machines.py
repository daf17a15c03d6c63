"""A workstation and four machines, on which the manual's recipes run as they are printed.

Each machine is a folder and a loopback address. Wheels are really installed, but take their
dependencies from this environment, so that no package index is needed.
"""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil

from coordinator_sdk import TLS
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import free_port
from tests.docs.blocks import blocks
from tests.drill.production import commands
from tests.drill.production.wheels import build_wheel
from tests.shape.source import ROOT
from tests.support.waiting import block_until

RECIPE_SECONDS = 300
STAND_INS = {
    "ssh": f'exec "{sys.executable}" -P "{commands.__file__}" ssh "$@"',
    "systemctl": f'exec "{sys.executable}" -P "{commands.__file__}" systemctl "$@"',
    "sudo": '[ "$1 $2" = "-n -H" ]; shift 2; USER=root exec "$@"',
    "systemd-sysusers": '[ "$USER" = root ]',
    "setpriv": '[ "$USER" = root ]; while [[ $1 == --* ]]; do shift; done; exec "$@"',
    "chown": '[ "$USER" = root ]',
    "make": '[ "$*" = dist ]; rm -rf dist; mkdir dist; cp "$WHEEL" dist',
    "python3": f"""[ "$1 $2" = "-m venv" ] || exec "{sys.executable}" "$@"
        "{sys.executable}" -m venv --without-pip "$3"
        cp "$(dirname "$0")/pip" "$3/bin"
        cd "$3"/lib/*/site-packages
        echo "{sysconfig.get_path("purelib")}" > dependencies.pth""",
    "pip": f"""case "$*" in check | *requirements.lock) exit ;; esac
        exec "{sysconfig.get_path("scripts")}/uv" pip install --no-deps --offline --no-cache \
        --quiet --link-mode=copy --python "$(dirname "$0")/python" "${{@: -1}}" """,
}


def write_program(path: Path, script: str) -> None:
    """Create a program from Bash commands."""
    path.write_text(f"#!/bin/bash\nset -e\n{script}\n")
    path.chmod(0o755)


def kill_tree(pid: int) -> None:
    """Kill a process that was started here, and its descendants."""
    with contextlib.suppress(psutil.NoSuchProcess):
        parent = psutil.Process(pid)
        for process in (parent, *parent.children(recursive=True)):
            with contextlib.suppress(psutil.NoSuchProcess):
                process.kill()


def host_of(url: str) -> str:
    """Return the machine that a URL leads to."""
    return urlsplit(url).hostname or ""


class Site:
    """The machines, all empty at first, and a workstation that has today's `coordctl`.

    Attributes:
        machines: The addresses that stand for 10.0.0.1 to 10.0.0.4.
        hosts: The members, as the last recipe left them in ``$HOSTS``.
        ports: The port that stands for each one in the manual.
        wheel: What `make dist` yields.
        user: Who logs in to the machines; empty for the default.
        logs: Has one file for each member and application.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder = folder.resolve()
        self._network = f"127.{1 + secrets.randbelow(250)}.{secrets.randbelow(250)}."
        self.machines = [f"{self._network}{number}" for number in range(1, 5)]
        self.hosts: list[str] = []
        self.user = ""
        self.ports = {port: free_port() for port in (2379, 2380, 2381)}
        self.workstation, self.logs = folder / "workstation", folder / "logs"
        self.wheel = build_wheel(folder / "wheel")
        self.logs.mkdir()
        (folder / "bin").mkdir()
        for name, script in STAND_INS.items():
            write_program(folder / "bin" / name, script)
        for machine in self.machines:
            for path in ("run", "usr/local/bin"):
                (folder / machine / path).mkdir(parents=True)
        deploy = self.workstation / "deploy"
        shutil.copytree(ROOT / "deploy", deploy)
        shutil.copy(ROOT / "requirements.lock", self.workstation)
        for file in (deploy / "coordinator.toml", *deploy.glob("systemd/*.sh")):
            file.write_text(self._localize(file.read_text()))
        self.shell('python3 -m venv .venv; .venv/bin/pip install "$WHEEL"')

    def _localize(self, text: str) -> str:
        text = re.sub(r":(2379|2380|2381)\b", lambda port: f":{self.ports[int(port[1])]}", text)
        return text.replace("10.0.0.", self._network)

    def edit_settings(self, settings: dict[str, str]) -> None:
        """Change the workstation's settings file."""
        file = self.workstation / "deploy/coordinator.toml"
        lines = file.read_text().splitlines()
        lines = [line for line in lines if line.partition(" = ")[0] not in settings]
        lines += [f'{name} = "{value}"' for name, value in settings.items()]
        file.write_text("\n".join(lines))

    def recipe(self, page: str, name: str, typed: str = "", *, fails: bool = False) -> str:
        """Run a block of a how-to page, and return its output."""
        return self.shell(blocks(ROOT / f"docs/howto/{page}.md")[f"{name}.sh"], typed, fails=fails)

    def shell(self, script: str, typed: str = "", *, fails: bool = False) -> str:
        """Run commands on the workstation and return the output; ``fails`` expects a failure."""
        prepare = f". deploy/systemd/env.sh {' '.join(self.hosts)}" if self.hosts else ""
        whole = f"trap 'echo ${{HOSTS-}} > hosts' EXIT\n{prepare}\n{self._localize(script)}"
        with subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", whole],
            cwd=self.workstation,
            env={
                "PATH": f"{self.folder}/bin:{os.defpath}",
                "HOME": str(self.workstation),
                "SITE": str(self.folder),
                "DEPLOY_USER": self.user,
                "WHEEL": str(self.wheel),
                "DEFAULT_ENDPOINT": self._localize("http://127.0.0.1:2379"),
                # All machines share this one's processors, with each other and with other tests.
                "COORDCTL_DIAL_TIMEOUT": "20s",
                "COORDCTL_COMMAND_TIMEOUT": "30s",
            },
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as shell:
            try:
                output, _ = shell.communicate(typed, RECIPE_SECONDS)
            except BaseException:
                kill_tree(shell.pid)
                raise
        assert bool(shell.returncode) == fails, (
            f"exit status {shell.returncode}:\n{script}\n{output}"
        )
        self.hosts = (self.workstation / "hosts").read_text().split()
        return output

    @property
    def urls(self) -> list[str]:
        """The members' client URLs."""
        return [f"https://{host}:{self.ports[2379]}" for host in self.hosts]

    def certificate(self, user: str) -> tuple[str, str, str]:
        """Return the paths of the CA, and of a user's certificate and key."""
        certs = self.workstation / "certs"
        return f"{certs}/ca.pem", f"{certs}/{user}.pem", f"{certs}/{user}-key.pem"

    def client(self, user: str = "root", first: str = "", **options: Any) -> Client:
        """Create a client that presents a user's certificate, with the host ``first`` in front."""
        urls = sorted(self.urls, key=lambda url: host_of(url) != first)
        return Client(*urls, tls=TLS(*self.certificate(user)), **options)

    def await_voters(self) -> None:
        """Wait until exactly the hosts are voters, with their own names and HTTPS URLs."""
        expected = {(host_of(url), False, url) for url in self.urls}
        with self.client() as root:

            def found() -> set[tuple[object, ...]]:
                return {(m.name, m.is_learner, *m.client_urls) for m in root.cluster.members()}

            block_until(f"the voters {self.hosts}", lambda: found() == expected)
            assert root.auth.status().enabled, "authentication is off"

    def member(self, host: str) -> psutil.Process:
        """Return a member's process, which must be running."""
        process = commands.member_process(self.folder / host)
        assert process, f"the member {host} has exited"
        return process

    def kill(self, host: str) -> None:
        """Kill the member of a machine, if it has one."""
        if process := commands.member_process(self.folder / host):
            kill_tree(process.pid)
        block_until("a member's exit", lambda: not commands.member_process(self.folder / host))

    def log_ends(self) -> dict[str, list[str]]:
        """Return the last lines of every log."""
        return {log.stem: log.read_text().splitlines()[-12:] for log in sorted(self.logs.iterdir())}

    def close(self) -> None:
        """Kill all members."""
        for machine in self.machines:
            self.kill(machine)
