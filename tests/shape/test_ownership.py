"""State is changed by its owner, in the two places that are most tempted to reach for it."""

import ast

from tests.shape.source import parse


def attributes(path: str) -> list[ast.Attribute]:
    return [node for node in ast.walk(parse(path).tree) if isinstance(node, ast.Attribute)]


def test_a_grpc_stream_assigns_nothing_of_its_connection() -> None:
    """Only the connection changes its counters."""
    assert [
        ast.unparse(node)
        for node in attributes("coordinator/server/etcd/http2/grpc_stream.py")
        if isinstance(node.ctx, ast.Store) and ast.unparse(node.value).endswith("connection")
    ] == []


def test_the_embedded_member_uses_no_private_attributes_of_other_objects() -> None:
    """It uses its own attributes, inherited ones included, and the public ones of others."""
    assert [
        ast.unparse(node)
        for node in attributes("coordinator/testing.py")
        if node.attr.startswith("_") and ast.unparse(node.value) not in ("self", "super()")
    ] == []
