"""Create a second development environment, to run the tests on another Python or newer libraries.

It prints the path of the interpreter, which ``make test TEST_PYTHON=...`` takes.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Final

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

ROOT: Final = Path(__file__).resolve().parent.parent


def unbounded_requirements() -> list[str]:
    """Return the requirements of the server and its tests, with only their lower bounds."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    groups = [
        settings["project"]["dependencies"],
        *settings["project"]["optional-dependencies"].values(),
        *(group for name, group in settings["dependency-groups"].items() if name != "dashboard"),
    ]
    # An entry that is not a string includes one of the other groups.
    requirements = [
        Requirement(line) for group in groups for line in group if isinstance(line, str)
    ]
    for requirement in requirements:
        lower_bounds = [bound for bound in requirement.specifier if bound.operator == ">="]
        requirement.specifier = SpecifierSet(lower_bounds)
    return [str(requirement) for requirement in requirements]


def _uv(*arguments: str | Path, **variables: str) -> None:
    # tools/venv.sh gives the reasons for these variables.
    environment = os.environ | {"HATCH_BUILD_NO_HOOKS": "true", "PURE_PYTHON": "1"} | variables
    command = [sys.executable, "-m", "uv", "--quiet", *arguments]
    subprocess.run(command, cwd=ROOT, env=environment, stdout=sys.stderr, check=True)


def create(version: str, *, newest_libraries: bool) -> Path:
    """Create the environment in ``.data/venvs``, and return its interpreter."""
    folder = ROOT / ".data/venvs" / (f"{version}-newest" if newest_libraries else version)
    installed = ROOT / ".data/pythons" / version / "bin/python"
    _uv(
        "venv",
        "--clear",
        "--seed",
        "--python",
        installed if installed.exists() else version,
        folder,
    )
    python = folder / "bin/python"
    install = ("pip", "install", "--python", python)
    if newest_libraries:
        _uv(*install, "--upgrade", *unbounded_requirements())
    else:
        # On 3.15, only btrees lacks a wheel, and it would spend a minute on optional C extensions.
        no_compiler = {"CC": "false"} if version == "3.15" else {}
        _uv(*install, "--no-deps", "--require-hashes", "-r", "requirements-dev.lock", **no_compiler)
    _uv(*install, "--no-deps", "--no-build-isolation", "-e", "sdk", "-e", ".")
    return python


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("version", help="the version of Python, such as 3.15")
    parser.add_argument(
        "--newest-libraries", action="store_true", help="ignore the lock files and upper bounds"
    )
    options = parser.parse_args()
    print(create(options.version, newest_libraries=options.newest_libraries))
