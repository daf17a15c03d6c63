"""Nothing imports from a test file: shared code lives in `tests/support`, or beside its users."""

import ast
import re

import pytest

from tests.shape.source import sources

TEST_MODULE = re.compile(r"(^|\.)test_\w+")
IMPORT_IN_A_PROGRAM = re.compile(r"^ *(?:from|import) (tests\.[\w.]+)", re.MULTILINE)


def imported_tests(tree: ast.Module) -> list[str]:
    """Return the test modules that a file imports, also in programs that it holds as strings."""
    names: list[str] = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            names += [f"{node.module or ''}.{alias.name}" for alias in node.names]
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            names += IMPORT_IN_A_PROGRAM.findall(node.value)
    return [name for name in names if TEST_MODULE.search(name)]


def test_no_test_file_is_imported() -> None:
    """A test file can be changed or removed without breaking another test, a drill or a tool."""
    imports = [
        f"{source.path}: {name}"
        for source in sources("tests/", "tools/")
        if source.path != "tests/shape/test_test_imports.py"  # It holds the examples below.
        for name in imported_tests(source.tree)
    ]
    assert imports == []


@pytest.mark.parametrize(
    ("code", "is_reported"),
    [
        ("from tests.api.test_walk import Walk", True),
        ("from tests.api import test_walk", True),
        ("from . import test_walk", True),
        ("def f():\n    import tests.api.test_walk", True),
        ("PROGRAM = 'from tests.api.test_walk import Walk'", True),
        ("from tests.support.waiting import until", False),
        ("from coordinator_sdk.testing import running", False),
    ],
)
def test_each_form_of_import_is_recognized(code: str, is_reported: bool) -> None:
    """Imports of test files are reported however they are written, and other imports are not."""
    assert bool(imported_tests(ast.parse(code))) is is_reported
