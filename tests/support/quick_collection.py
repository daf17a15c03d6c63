"""A pytest plugin that skips importing the files in which a selection cannot have tests.

Markers are normally read after the import, which each worker process pays for separately. This
applies to `make test`, and to selections that require the marker ``production``.
"""

import re
from pathlib import Path

import pytest

QUICK = "not slow and not medium"
"""The marker expression of `make test`."""
PRODUCTION = re.compile(r"production( and not \w+)*")

MODULE_MARKERS = re.compile(r"^pytestmark = (\[[^\]]*\]|[^#\n]*)", re.MULTILINE)
NOT_QUICK = re.compile(r"\bpytest\.mark\.(slow|medium)\b")


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip a test file whose source shows that none of its tests is selected."""
    if not collection_path.match("test_*.py"):
        return None
    selection = config.getoption("markexpr")
    is_ignored = False
    if selection == QUICK:
        markers = MODULE_MARKERS.search(collection_path.read_text(encoding="utf-8"))
        is_ignored = bool(markers and NOT_QUICK.search(markers[1]))
    elif PRODUCTION.fullmatch(selection):
        is_ignored = not mentions_production(collection_path)
    return is_ignored or None  # False would overrule pytest's other reasons to ignore a file.


def mentions_production(file: Path) -> bool:
    """Return whether a file has the marker; `make check` verifies that no test imports it."""
    return "pytest.mark.production" in file.read_text(encoding="utf-8")
