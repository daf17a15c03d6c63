"""An operator's workstation, on which the manual's recipes run as they are printed.

Its `make dist` copies a prepared wheel, and its virtual environments take their dependencies from
this one, so that no package index is needed.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import psutil

from tests.deploy.installed import run
from tests.docs.blocks import blocks
from tests.shape.source import ROOT

RECIPE_SECONDS = 600
STAND_INS = {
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


class Workstation:
    """A checkout with the files of deploy/, and a shell in it.

    Attributes:
        checkout: The directory in which commands run.
        programs: Comes first in the shell's ``PATH``. The caller must put an `ssh` there.
        hosts: The members, as the last recipe left them in ``$HOSTS``.
        wheel: What `make dist` yields.
        user: Who logs in to the machines; empty for the default.
    """

    def __init__(self, folder: Path, wheel: Path) -> None:
        self.folder = folder = folder.resolve()
        self.checkout, self.programs = folder / "workstation", folder / "bin"
        self.hosts: list[str] = []
        self.wheel = wheel
        self.user = ""
        self.programs.mkdir()
        for name, script in STAND_INS.items():
            write_program(self.programs / name, script)
        self.checkout.mkdir()
        self.check_out()
        self.shell('python3 -m venv .venv; .venv/bin/pip install "$WHEEL"')

    def check_out(self, commit: str = "") -> None:
        """Get the deployment files of a commit, by default those of the working tree."""
        shutil.rmtree(self.checkout / "deploy", ignore_errors=True)
        if commit:
            archive = self.folder / "deploy.tar"
            names = ("deploy", "requirements.lock")
            run("git", "archive", f"--output={archive}", commit, *names, cwd=ROOT)
            run("tar", "-xf", archive, cwd=self.checkout)
        else:
            shutil.copytree(ROOT / "deploy", self.checkout / "deploy")
            shutil.copy(ROOT / "requirements.lock", self.checkout)

    def edit_settings(self, settings: dict[str, str], without: tuple[str, ...] = ()) -> None:
        """Change the settings file, and remove the settings that start with any of ``without``."""
        file = self.checkout / "deploy/coordinator.toml"
        replaced = (*(f"{name} = " for name in settings), *without)
        lines = [line for line in file.read_text().splitlines() if not line.startswith(replaced)]
        lines += [f'{name} = "{value}"' for name, value in settings.items()]
        file.write_text("\n".join(lines))

    def recipe(self, page: str, name: str, typed: str = "", *, fails: bool = False) -> str:
        """Run a block of a page for operators, and return its output."""
        return self.shell(
            blocks(ROOT / f"docs/operating/{page}.md")[f"{name}.sh"], typed, fails=fails
        )

    def shell(self, script: str, typed: str = "", *, fails: bool = False) -> str:
        """Run commands in the checkout and return the output; ``fails`` expects a failure."""
        prepare = f". deploy/systemd/env.sh {' '.join(self.hosts)}" if self.hosts else ""
        whole = f"trap 'echo ${{HOSTS-}} > hosts' EXIT\n{prepare}\n{script}"
        with subprocess.Popen(
            ["bash", "-euo", "pipefail", "-c", whole],
            cwd=self.checkout,
            env={
                "PATH": f"{self.programs}:{os.defpath}",
                "HOME": str(self.checkout),
                "DEPLOY_USER": self.user,
                "WHEEL": str(self.wheel),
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
        self.hosts = (self.checkout / "hosts").read_text().split()
        return output
