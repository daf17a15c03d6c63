"""`make test` runs at least one test of every package.

A test counts for a package if it is in the folder that mirrors the package, or if its file imports
from the package. Markers are read from the source, because collecting all tests takes too long.
"""

import ast
import functools
import re

import pytest

from tests.shape.source import PRODUCT, ROOT, files
from tests.support.quick_collection import MODULE_MARKERS, NOT_QUICK

TESTED_THROUGH = {
    "coordinator/cli/access": "tests/cli/test_coordctl_roles.py",
    "sdk/coordinator_sdk/groups": "tests/recipes/groups/test_client.py",
    "sdk/coordinator_sdk/signals": "tests/sdk/topics/test_signals.py",
    "the topic reader": "tests/sdk/streams/test_reader.py",
    "the routes of the v2 API": "tests/compat/etcd_v2/test_waits.py",
    "the pre-stop hook": "tests/operations/test_pre_stop.py",
}
"""Packages and features that tests reach only through an API, and a file or folder of theirs."""


def has_quick_test(text: str) -> bool:
    """Return whether a file has a test with neither the marker ``medium`` nor ``slow``."""
    markers = MODULE_MARKERS.search(text)
    if markers and NOT_QUICK.search(markers[1]):
        return False
    return any(
        node.name.startswith("test_")
        and not any(_may_deselect(ast.unparse(each)) for each in node.decorator_list)
        for node in ast.parse(text).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    )


def _may_deselect(decorator: str) -> bool:
    """A decorator that is not spelled out may stand for a marker."""
    return not decorator.startswith("pytest.mark.") or bool(NOT_QUICK.search(decorator))


@functools.cache
def text_of(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def is_tested(package: str) -> bool:
    """Return whether `make test` runs a test of a package, or of an entry of `TESTED_THROUGH`."""
    mirror = re.sub(r"^coordinator/", "tests/", package).replace("sdk/coordinator_sdk", "tests/sdk")
    place = TESTED_THROUGH.get(package, f"{mirror}/")
    module = package.removeprefix("sdk/").replace("/", ".")
    imports = re.compile(rf"^from {re.escape(module)}[. ]", re.MULTILINE)
    return any(
        (path.startswith(place) or imports.search(text_of(path))) and has_quick_test(text_of(path))
        for path in files()
        if re.fullmatch(r"tests/(?!shape/)(.*/)?test_\w+\.py", path)
    )


def test_every_package_has_a_quick_test():
    """Leave one cheap test of the package without a marker."""
    inits = [path for path in files() if path.startswith(PRODUCT) and path.endswith("/__init__.py")]
    packages = {path.removesuffix("/__init__.py") for path in inits} | set(TESTED_THROUGH)
    assert sorted(package for package in packages if not is_tested(package)) == []


@pytest.mark.parametrize(
    ("text", "is_quick"),
    [
        ("def test_a(): ...", True),
        ("@pytest.mark.slow\ndef test_a(): ...\n@pytest.mark.process\ndef test_b(): ...", True),
        ("@pytest.mark.medium\nasync def test_a(): ...\ndef helper(): ...", False),
        ("pytestmark = [pytest.mark.medium]\ndef test_a(): ...", False),
        ("@expensive\ndef test_a(): ...", False),
    ],
)
def test_markers_are_recognized(text, is_quick):
    assert has_quick_test(text) is is_quick
