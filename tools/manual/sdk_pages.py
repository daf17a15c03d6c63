"""The reference of the SDK: every public name, from its docstring and types, for both clients."""

from __future__ import annotations

import re
from collections import defaultdict
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

import griffe

from tools.manual.pages import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

SDK: Final = ROOT / "sdk"
PACKAGE: Final = "coordinator_sdk"
FOLDER: Final = Path("docs/reference/sdk")
INTRODUCTIONS: Final = {
    "": "This page documents the asyncio client, `coordinator_sdk`.",
    "sync/": "This page documents the synchronous client, `coordinator_sdk.sync`.",
}


@cache
def _package() -> griffe.Module:
    """Parse the SDK without importing it, so that its extras need not be installed."""
    package = griffe.load(PACKAGE, search_paths=[SDK], allow_inspection=False)
    assert isinstance(package, griffe.Module)
    return package


def public_names() -> dict[str, tuple[str, str]]:
    """Return every public name of the SDK.

    Returns:
        Where each is defined, such as ``coordinator_sdk.locks.Lock``, and its page: that of the
        public module that has it, or else of the client.
    """
    package = _package()
    names: dict[str, tuple[str, str]] = {}
    for module in (*_public_modules(package), package):
        for name in map(str, module.exports or ()):
            thing = module[name]
            target = thing.final_target if thing.is_alias else thing
            is_defined = target.is_class or target.is_function
            home = target.module.path if is_defined else module.path
            if name not in names and not target.is_module and name != "__version__":
                page = _page_of(home if module is package else module.path)
                names[name] = f"{home}.{name}", page
    return names


def public_class(name: str) -> griffe.Class:
    """Return the definition of a public class of the SDK."""
    path, _ = public_names()[name]
    kind = _package()[path.removeprefix(f"{PACKAGE}.")]
    assert isinstance(kind, griffe.Class)
    return kind


def _public_modules(package: griffe.Module) -> Iterator[griffe.Module]:
    for _, module in sorted(package.modules.items()):
        if not module.is_alias and not re.search(r"\._|\.protocol|\.sync$", module.path):
            yield module
            yield from _public_modules(module)


def write_sdk(folder: Path) -> dict[str, list[Path]]:
    """Write a page for each module, first for asyncio, then for threads.

    Returns:
        The pages, by the title of their group.
    """
    pages: dict[str, dict[str, list[str]]] = {"": defaultdict(list), "sync/": defaultdict(list)}
    homes: dict[str, str] = {}
    for name, (path, page) in sorted(public_names().items()):
        homes[name] = page
        pages[""][page].append(path)
    sync = _package()["sync"]
    for name, thing in sync.members.items():
        is_own = not thing.is_alias and thing.is_class and name[0] != "_"
        if is_own or name in sync.exports:
            pages["sync/"][homes.get(name, "client")].append(f"{sync.path}.{name}")
    written: dict[str, list[Path]] = {"Python SDK": [], "Python SDK, synchronous": []}
    for (place, modules), group in zip(pages.items(), written.values(), strict=True):
        for module, paths in sorted(modules.items()):
            target = FOLDER / place / f"{module}.md"
            (folder / target).parent.mkdir(parents=True, exist_ok=True)
            title = module.replace("_", " ").capitalize()
            entries = [f"::: {path}" for path in paths]
            text = "\n\n".join((f"# {title}", INTRODUCTIONS[place], *entries, ""))
            (folder / target).write_text(text, encoding="utf-8")
            group.append(target)
    return written


def _page_of(module: str) -> str:
    name = module.rpartition(".")[2]
    return "client" if name.startswith("_") else name
