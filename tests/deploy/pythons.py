"""Finds a Python of each version that the packages say they run on, and installs them there."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.deploy.installed import run
from tests.shape.source import ROOT

FOLDER = ROOT / ".data" / "pythons"
"""Where ``make pythons`` puts them."""


def versions() -> list[str]:
    """Return the versions that the server's package names, such as 3.12."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    named = (re.fullmatch(r".* :: (3\.\d+)", line) for line in project["classifiers"])
    return [found[1] for found in named if found]


def find(version: str) -> Path | None:
    """Find a Python of a version: of ``make pythons``, on the PATH, or of pyenv."""
    on_path = shutil.which(f"python{version}")
    kept = sorted(Path.home().glob(f".pyenv/versions/{version}.*/bin/python"))
    candidates = [FOLDER / version / "bin/python", *([Path(on_path)] if on_path else []), *kept]
    return next((path for path in candidates if _is(path, version)), None)


def _is(python: Path, version: str) -> bool:
    """Tell whether a program is a whole Python of a version."""
    asks = "import sqlite3, ssl, sys; print('%d.%d' % sys.version_info[:2])"
    try:
        completed = subprocess.run(
            [python, "-c", asks], capture_output=True, text=True, check=False
        )
    except OSError:
        return False
    return completed.stdout.strip() == version


def environment(python: Path, folder: Path, *more: str | Path) -> Path:
    """Make an environment with the locked packages, all of them from wheels, and some more.

    Returns:
        Its Python.
    """
    uv = Path(sys.executable).with_name("uv")
    run(uv, "venv", "--quiet", "--python", python, folder, cwd=ROOT)
    own = folder / "bin/python"
    install = (uv, "pip", "install", "--quiet", "--python", own, "--only-binary", ":all:")
    run(*install, "--require-hashes", "-r", ROOT / "requirements.lock", cwd=ROOT)
    if more:
        run(*install, *more, cwd=ROOT)
    return own
