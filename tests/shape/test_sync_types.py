"""The types and docstrings that editors show for the synchronous client."""

import ast
import re

from tools.sync_types import STUB, render


def test_the_stub_is_up_to_date() -> None:
    """`sync.pyi` matches the synchronous client (`make fix` writes it)."""
    assert STUB.read_text(encoding="utf-8") == render()


def test_every_synchronous_call_is_explained() -> None:
    """Every synchronous method and attribute has a self-contained docstring."""
    tree = ast.parse(STUB.read_text(encoding="utf-8"))
    functions = {
        f"{owner.name}.{function.name}": ast.get_docstring(function)
        for owner in tree.body
        if isinstance(owner, ast.ClassDef)
        for function in owner.body
        if isinstance(function, ast.FunctionDef) and not function.name.startswith("__")
    }
    assert len(functions) > 100
    assert [name for name, text in functions.items() if not text] == []
    elsewhere = re.compile(r"\bawait|\basync\b|asyncio|[Ss]ee the asynchronous")
    assert [name for name, text in functions.items() if elsewhere.search(text or "")] == []
