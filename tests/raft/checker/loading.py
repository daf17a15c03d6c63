"""Imports another version of some of the project's modules, under another package name."""

from __future__ import annotations

import importlib.abc
import importlib.util
import io
import re
import subprocess
import sys
import tarfile
from collections.abc import Mapping
from importlib.machinery import ModuleSpec
from pathlib import Path
from types import ModuleType

ROOT = Path(__file__).resolve().parents[3]


def sources_at(commit: str, *paths: str) -> dict[str, str]:
    """Return the Python files under some paths of a commit, by path."""
    packed = subprocess.run(["git", "archive", commit, *paths], cwd=ROOT, capture_output=True)
    if packed.returncode:
        raise RuntimeError(
            f"this clone lacks commit {commit[:12]} ({packed.stderr.decode().strip()}); "
            "run `git fetch --unshallow`"
        )
    with tarfile.open(fileobj=io.BytesIO(packed.stdout)) as archive:
        return {
            each.name: file.read().decode()
            for each in archive
            if each.name.endswith(".py") and (file := archive.extractfile(each))
        }


def install(package: str, sources: Mapping[str, str]) -> None:
    """Make files of ``coordinator`` importable from another package.

    Their imports of each other are redirected to it. Their other imports get today's modules.
    """
    sys.meta_path.insert(0, _Finder(package, sources))


class _Finder(importlib.abc.MetaPathFinder, importlib.abc.Loader):
    def __init__(self, package: str, sources: Mapping[str, str]) -> None:
        self._package = package
        self._files = {
            path.removesuffix(".py").removesuffix("/__init__").replace("/", "."): (path, text)
            for path, text in sources.items()
        }

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name.partition(".")[0] != self._package:
            return None
        return importlib.util.spec_from_loader(name, self, is_package=True)

    def exec_module(self, module: ModuleType) -> None:
        name = module.__name__.replace(self._package, "coordinator", 1)
        path, text = self._files.get(name, ("", ""))
        text = re.sub(r"(?<=from )coordinator[\w.]*(?= import)", self._redirect, text)
        exec(compile(text, f"<{self._package}>/{path}", "exec", dont_inherit=True), vars(module))

    def _redirect(self, match: re.Match[str]) -> str:
        name = match[0]
        return name.replace("coordinator", self._package, 1) if name in self._files else name
