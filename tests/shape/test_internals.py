"""Only the modules that the list of internals names may read stack frames or bytecode."""

import ast
import re

import pytest

from tests.shape.source import PRODUCT, ROOT, sources

PAGE = "docs/adr/README.md"
SDK = "sdk/coordinator_sdk/"
MODULES = {"dis", "opcode"}
NAMES = re.compile(
    r"_getframe(modulename)?|_current_frames|currentframe|get(outer|inner)frames|getframeinfo"
    r"|(walk|extract|format|print|get)_stack|walk_tb|(set|get)(trace|profile)|__code__"
    r"|f_(back|builtins|code|globals|lasti|lineno|locals|trace)|co_(code|consts|lines|positions)"
    r"|tb_(frame|lasti)|(gi|cr|ag)_(frame|code)|inspect\.(stack|trace)"
)


def reads_frames(tree: ast.AST) -> bool:
    """Return whether a module names a way to reach frames or bytecode, even in a string."""
    for node in ast.walk(tree):
        match node:
            case ast.Import(names=aliases) if any(alias.name in MODULES for alias in aliases):
                return True
            case ast.ImportFrom(module=module) if module in MODULES:
                return True
            case ast.ImportFrom(module=owner, names=aliases):
                names = [name for each in aliases for name in (each.name, f"{owner}.{each.name}")]
            case ast.Attribute(value=value, attr=name):
                names = [name, f"{getattr(value, 'id', '')}.{name}"]
            case ast.Constant(value=str(name)):
                names = [name]
            case _:
                continue
        if any(map(NAMES.fullmatch, names)):
            return True
    return False


def listed() -> list[str]:
    """Return the files and folders whose row in the list mentions frames or code."""
    table = (ROOT / PAGE).read_text(encoding="utf-8").partition("| Module | Detail | Reason |")[2]
    rows = [line.split(" | ") for line in table.partition("\n\n")[0].splitlines()[2:]]
    return [
        name if name.startswith("coordinator/") else SDK + name
        for modules, detail, _ in rows
        if re.search(r"frame|bytecode|code object", detail, re.IGNORECASE)
        for name in re.findall(r"`(\S+)`", modules)
    ]


def test_the_list_of_internals_names_exactly_the_modules_that_read_frames():
    """Prefer a stated limit to another entry: each one must be tested on every new Python."""
    readers = [source.path for source in sources(*PRODUCT) if reads_frames(source.tree)]
    places = tuple(listed())
    assert [path for path in readers if not path.startswith(places)] == []
    assert [place for place in places if not any(path.startswith(place) for path in readers)] == []


def test_only_one_module_of_the_sdk_lists_the_frames_of_threads():
    """It pauses the garbage collector, which would deadlock early releases of Python 3.11."""
    callers = {
        source.path
        for source in sources(*PRODUCT)
        for node in ast.walk(source.tree)
        if isinstance(node, ast.Attribute) and node.attr == "_current_frames"
    }
    assert callers == {f"{SDK}_connection/process.py"}


@pytest.mark.parametrize(
    ("text", "is_found"),
    [
        ("sys._getframe(1)", True),
        ("from sys import _getframe as caller", True),
        ("import dis", True),
        ("from inspect import stack", True),
        ("inspect.stack()", True),
        ("error.__traceback__.tb_frame", True),
        ("getattr(coroutine, 'cr_frame', None)", True),
        ("function.__code__.co_code", True),
        ("self.stack, frame.header, inspect.signature(f)", False),
    ],
)
def test_readers_of_frames_are_found(text, is_found):
    assert reads_frames(ast.parse(text)) is is_found
