"""Small file systems that a test can fill."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

FILL_CHUNK = 1 << 20


def mount(folder: Path) -> None:
    """Mount a small file system at a folder."""
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=400m,mode=0700", "none", str(folder)],
        check=False,
        capture_output=True,
    )
    if done.returncode:
        pytest.skip(f"no file system can be mounted here: {done.stderr.decode()}")


def unmount(folder: Path) -> None:
    """Unmount the file system at a folder."""
    subprocess.run(["umount", "-l", str(folder)], check=False)


def fill(path: Path) -> None:
    """Fill the file system that contains a file."""
    with path.open("wb", buffering=0) as file:
        for size in (FILL_CHUNK, 4096, 1):
            try:
                while file.write(b"x" * size) == size:
                    pass
            except OSError:
                continue
