"""Finds the programs that judge the files of deploy/, or serve beside a member."""

from __future__ import annotations

import os
from pathlib import Path

import pytest


def program(repository: Path, path: str, command: str = "make compat-clients") -> Path:
    """Return a program that ``command`` fetches; the test skips where it is missing."""
    folder = Path(os.environ.get("COMPAT_CLIENTS", repository / ".data/compat-clients"))
    if not (folder / path).is_file():
        pytest.skip(f"{Path(path).name} is not installed: {command}")
    return folder / path
