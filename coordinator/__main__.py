"""Runs the server: ``python -m coordinator``."""

from __future__ import annotations

import sys

from coordinator.cli import launch

if __name__ == "__main__":
    sys.exit(launch.coordinator())
