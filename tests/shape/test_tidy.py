"""Sizes, docstrings, names and purity of every file, read from the syntax trees."""

import ast
import re
from collections import Counter
from collections.abc import Iterator

import pytest

from tests.shape import ratchet
from tests.shape.purity import impurities
from tests.shape.source import (
    OWN,
    PRODUCT,
    ROOT,
    body_lines,
    classes,
    files,
    functions,
    pure_sources,
    sources,
)

FUNCTION_LINES_MAX = 70
MODULE_LINES_MAX = 1000
FOLDER_FILES_MAX = 30
SIZED = (*PRODUCT, "examples/", "tools/")
RELEASED_LOGGERS = {
    *("coordinator", "coordinator.api", "coordinator.app", "coordinator.audit"),
    *("coordinator.credentials", "coordinator.discovery", "coordinator.etcd", "coordinator.node"),
    *("coordinator.node.comparison", "coordinator.node.peers", "coordinator.node.rebuild"),
    *("coordinator.node.snapshots", "coordinator.node.stall", "coordinator.schedules"),
    *("coordinator.services", "coordinator.storage", "coordinator.tls", "coordinator.transport"),
    *("coordinator.websockets", "coordinator_sdk"),
}
"""Users filter log lines by these names, wherever the modules lie."""
BANNED_WORDS = {"master", "manager", "helper", "helpers", "util", "utils"}
VAGUE_NAMES = {"asked", "found", "heard", "known", "made", "one", "said", "told"}
WITHOUT_AWAIT = {
    f"sdk/coordinator_sdk/{name}.py"
    for name in ("sync", "_blocking/config", "_blocking/consumers", "_blocking/signals")
}
"""Where the SDK's synchronous twins are."""

# Joined here, so that this file does not name what it forbids.
REGISTRY_HOSTS = [
    ".".join(parts)
    for parts in (
        ("pypi", "org"),
        ("pythonhosted", "org"),
        ("registry", "npmjs", "org"),
        ("deb", "debian", "org"),
        ("proxy", "golang", "org"),
        ("crates", "io"),
    )
]
MACHINE_PATH = re.compile(r"(?<![\w.$}-])/(?:work|root|home|Users)/(?=\w)")
FILE_ADDRESS = re.compile(r"\bfile:" + r"//")


def outgrown(found: dict[str, int], known: dict[str, int], limit: int) -> list[str]:
    """Compare sizes with the limit and with the list of exceptions, which may only shrink."""
    complaints = []
    for name, size in found.items():
        allowed = known.get(name, limit)
        if size > allowed:
            complaints.append(f"{name}: {size} lines, at most {allowed}")
    for name, size in known.items():
        now = found.get(name, 0)
        if now <= limit:
            complaints.append(f"{name}: no exception needed any more, take it off the list")
        elif now < size:
            complaints.append(f"{name}: {now} lines now, lower its entry")
    return complaints


def test_functions_fit_on_a_screen() -> None:
    """A function has at most 70 lines, its docstring not counted."""
    found = {
        f"{source.path}:{name}": body_lines(function)
        for source in sources(*SIZED)
        for name, function in functions(source.tree)
    }
    assert outgrown(found, ratchet.LONG_FUNCTIONS, FUNCTION_LINES_MAX) == []


def test_modules_stay_small() -> None:
    """A module has at most 1,000 lines; from 500 on, look whether it still has one job."""
    found = {source.path: source.lines for source in sources(*SIZED)}
    assert outgrown(found, ratchet.LONG_MODULES, MODULE_LINES_MAX) == []


def test_folders_stay_small() -> None:
    """A folder has at most 30 modules; more go into sub-folders. The SDK's public modules can't
    move, and do not count."""
    sizes = Counter(
        folder
        for source in sources("coordinator/", "sdk/", "tests/", "tools/")
        for folder, _, name in [source.path.rpartition("/")]
        if folder != "sdk/coordinator_sdk" or name.startswith("_")
    )
    assert {path: size for path, size in sizes.items() if size > FOLDER_FILES_MAX} == {}


def test_exceptions_may_only_shrink() -> None:
    """An exception that grew, could be lowered or is not needed any more is reported."""
    assert outgrown({"a": 80}, {"a": 79}, 70) == ["a: 80 lines, at most 79"]
    assert outgrown({"a": 78}, {"a": 79}, 70) == ["a: 78 lines now, lower its entry"]
    assert len(outgrown({"a": 60}, {"a": 79}, 70)) == 1
    assert outgrown({"a": 79, "b": 70}, {"a": 79}, 70) == []


def test_every_module_has_a_docstring() -> None:
    """Every module with code in it begins with a docstring."""
    silent = [
        source.path
        for source in sources(*OWN)
        if source.tree.body and not ast.get_docstring(source.tree)
    ]
    assert silent == []


def test_loggers_keep_their_names() -> None:
    """Every logger that users may filter by still has its name."""
    named = {
        argument.value
        for source in sources(*PRODUCT)
        for node in ast.walk(source.tree)
        if isinstance(node, ast.Call) and ast.unparse(node.func) == "logging.getLogger"
        for argument in node.args
        if isinstance(argument, ast.Constant)
    }
    assert sorted(RELEASED_LOGGERS - named) == []


def words(name: str) -> set[str]:
    """Split a snake_case or CamelCase name."""
    return {word.lower() for word in re.findall(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])", name)}


def test_modules_and_classes_avoid_banned_names() -> None:
    """No module or class of ours is named master, manager, helper or utils."""
    named = [
        f"{source.path}: {name}"
        for source in sources(*OWN)
        for name in (
            *source.path.removesuffix(".py").split("/"),
            *(node.name for node in classes(source.tree)),
        )
        if words(name) & BANNED_WORDS
    ]
    assert sorted(set(named)) == []


def assigned_names(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield (line, name) of every variable, argument, attribute and function.

    The fields of classes are left out: clients may see them.
    """
    fields = {
        id(node.target)
        for class_node in classes(tree)
        for node in class_node.body
        if isinstance(node, ast.AnnAssign)
    }
    for node in ast.walk(tree):
        match node:
            case ast.Name(id=name, ctx=ast.Store()) if id(node) not in fields:
                yield node.lineno, name
            case ast.Attribute(attr=name, ctx=ast.Store()) | ast.arg(arg=name):
                yield node.lineno, name
            case ast.MatchAs(name=str(name)) | ast.ExceptHandler(name=str(name)):
                yield node.lineno, name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name):
                yield node.lineno, name
            case _:
                pass


def test_the_product_has_no_vague_names() -> None:
    """Nothing in the product is called `found`, `one` or the like."""
    vague = [
        f"{source.path}:{line}: {name}: say what it is, such as `expired_leases`"
        for source in sources(*PRODUCT)
        for line, name in assigned_names(source.tree)
        if name.strip("_") in VAGUE_NAMES
    ]
    assert vague == []


def test_class_names_are_unique() -> None:
    """No two classes of the product share a name, but for the SDK's synchronous twins."""
    places: dict[str, set[str]] = {}
    for source in sources("coordinator/", "sdk/"):
        if source.path not in WITHOUT_AWAIT:
            for class_node in classes(source.tree):
                places.setdefault(class_node.name, set()).add(source.path)
    shared = {name: paths for name, paths in places.items() if len(paths) > 1}
    assert shared.keys() - {"Event", "ServiceWatch"} == set()  # Released under both meanings.


@pytest.mark.parametrize(
    "code",
    [
        "found = 1",
        "for one in (): pass",
        "self._told = 1",
        "[1 for made in ()]",
        "lambda known: 1",
        "def _asked(): pass",
    ],
)
def test_vague_names_are_caught(code: str) -> None:
    """Each way to give a vague name is caught."""
    assert {name.strip("_") for _, name in assigned_names(ast.parse(code))} & VAGUE_NAMES


def test_pure_packages_are_deterministic() -> None:
    """Pure packages do not iterate over sets, hash, use floats or await."""
    found = [
        f"{source.path}:{line}: {what}"
        for source in pure_sources()
        for line, what in sorted(impurities(source.tree))
    ]
    assert found == []


@pytest.mark.parametrize(
    "breach",
    [
        "def f():\n    for x in {1, 2}: pass",
        "def f(a: set[int]):\n    return [x for x in a]",
        "def f():\n    a = set()\n    return list(a | {1})",
        "class C:\n    seen: frozenset[str]\n    def f(self):\n        return tuple(self.seen)",
        "def f(a: set[int]):\n    return a.pop()",
        "def f(a: set[int]):\n    return (*a,)",
        "x = hash('a')",
        "x = 1.5",
        "def f(a: float): pass",
        "x = 3 / 2",
        "async def f(): pass",
    ],
)
def test_impure_code_is_found(breach: str) -> None:
    """Each planted kind of purity violation is found."""
    assert list(impurities(ast.parse(breach)))


@pytest.mark.parametrize(
    "harmless",
    [
        "def f(a: set[int]):\n    return sorted(a), len(a), 1 in a",
        "def f(a: set[int]):\n    return sum(x for x in a), sorted(x + 1 for x in a)",
        "def f(a: dict[int, int]):\n    return [x for x in a]",
        "def f(a: list[int]):\n    return a.pop()",
        "def f(a: set[int]): pass\ndef g(a: list[int]):\n    return list(a)",
        "x = 3 // 2",
    ],
)
def test_pure_code_is_left_alone(harmless: str) -> None:
    """Code that does not depend on the order of a set is not a purity violation."""
    assert list(impurities(ast.parse(harmless))) == []


def test_files_name_no_registry_and_no_machine() -> None:
    """No tracked text file names a package registry's host or a path of somebody's machine."""
    found = []
    for path in files():
        try:
            text = (ROOT / path).read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue  # not text
        for number, line in enumerate(text.splitlines(), 1):
            if (
                any(host in line for host in REGISTRY_HOSTS)
                or MACHINE_PATH.search(line)
                or FILE_ADDRESS.search(line)
            ):
                found.append(f"{path}:{number}: {line.strip()[:100]}")
    assert found == []
