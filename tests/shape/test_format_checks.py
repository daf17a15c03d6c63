"""Code that depends on the cluster format names the behavior in `coordinator.wire.features`."""

from __future__ import annotations

import ast
import re

import pytest

from coordinator.wire import features
from coordinator.wire.command import FORMAT, OLDEST
from tests.shape.source import sources

OTHER_FORMATS = {
    "coordinator/engines/etcd/log.py": "FORMAT",
    "coordinator/net/peers/hello.py": "PEER_FORMAT",
    "coordinator/storage/recovery.py": "segment.FORMAT",
}
"""The version numbers that are not cluster formats, by the file that compares them."""


def unnamed_checks(tree: ast.Module) -> list[str]:
    """Return the numbers and constants outside the table with which a format is compared."""
    bounds = {
        name.asname or name.name
        for node in tree.body
        if isinstance(node, ast.ImportFrom) and node.module == "coordinator.wire.command"
        for name in node.names
    }
    found = []
    for node in ast.walk(tree):
        if not isinstance(node, ast.Compare):
            continue
        operands = [node.left, *node.comparators]
        if any(re.search(r"\b(reads_)?format$", ast.unparse(each)) for each in operands):
            for operand in operands:
                for each in getattr(operand, "elts", [operand]):
                    text = ast.unparse(each)
                    is_constant = re.fullmatch(r"([\w.]+\.)?[A-Z_\d]+( [-+] \d+)?", text)
                    if is_constant and text not in bounds and not text.startswith("features."):
                        found.append(text)
    return found


def test_formats_are_compared_only_with_the_table() -> None:
    found = [
        f"{source.path}: {text}"
        for source in sources("coordinator/")
        if "format" in source.text and source.path != "coordinator/wire/command.py"  # The bounds.
        for text in unnamed_checks(source.tree)
        if text != OTHER_FORMATS.get(source.path)
    ]
    assert found == []


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("txn.format >= 6", ["6"]),
        ("6 <= format", ["6"]),
        ("txn.format in (5, 6)", ["5", "6"]),
        ("node.machine.format < _NEW_FORMAT", ["_NEW_FORMAT"]),
        ("former < growth.FORMAT <= self.format", ["growth.FORMAT"]),
        ("txn.format < FORMAT", ["FORMAT"]),
        ("from coordinator.wire.command import FORMAT; txn.format < FORMAT", []),
        ("txn.format < features.LOGOUTS", []),
    ],
)
def test_numbers_and_other_constants_are_found(code: str, expected: list[str]) -> None:
    assert unnamed_checks(ast.parse(code)) == expected


def test_every_behavior_is_used_and_has_a_known_format() -> None:
    table = {name: format for name, format in vars(features).items() if name.isupper()}
    text = "".join(source.text for source in sources("coordinator/"))
    assert set(re.findall(r"\bfeatures\.([A-Z_]+)\b", text)) == set(table)
    assert all(OLDEST < format <= FORMAT for format in table.values())
