"""A pytest plugin that keeps `make test` from importing files that have no quick tests.

Markers are normally read after the import, which each worker process pays for separately.
Every other selection still imports all files.
"""

import re
from pathlib import Path

import pytest

QUICK = "not slow and not medium"
"""The marker expression of `make test`."""

MODULE_MARKERS = re.compile(r"^pytestmark = (\[[^\]]*\]|[^#\n]*)", re.MULTILINE)
NOT_QUICK = re.compile(r"\bpytest\.mark\.(slow|medium)\b")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip a test file that is marked ``slow`` or ``medium`` as a whole."""
    if config.getoption("markexpr") != QUICK or not collection_path.match("test_*.py"):
        return None
    markers = MODULE_MARKERS.search(collection_path.read_text(encoding="utf-8"))
    # False would overrule pytest's other reasons to ignore a file.
    return True if markers and NOT_QUICK.search(markers[1]) else None
