"""Finds the ways in which a test can pass without doing its work."""

import ast
import re
from collections.abc import Iterator

Test = ast.FunctionDef | ast.AsyncFunctionDef


def shortcuts(test: Test) -> Iterator[str]:
    """Yield the statements by which a test ends early, or leaves its work to another test."""
    nested = {
        inner
        for node in ast.walk(test)
        if isinstance(node, Test) and node is not test and node.name != "scene"
        for inner in ast.walk(node)
    }
    for node in ast.walk(test):
        is_return = isinstance(node, ast.Return) and node not in nested
        callee = ast.unparse(node.func) if isinstance(node, ast.Call) else ""
        if is_return or re.fullmatch(r"(.*\.)?test_\w+|pytest\.(skip|xfail)", callee):
            yield f"{test.name}: {ast.unparse(node)}"
