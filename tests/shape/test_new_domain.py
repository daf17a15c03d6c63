"""`make new-domain` makes a domain that is whole, and works."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.wire.command import FORMAT
from coordinator_sdk import __version__
from tests.shape.source import ROOT, files
from tests.shape.test_rooms import parts
from tools.new_domain import make, release_of_format, singular, skeleton


def test_every_part_is_made() -> None:
    """The skeleton has every part that a domain consists of, and finds every list to stand in."""
    texts = skeleton(ROOT, "gadgets")
    assert [part for part in parts("gadgets") if not any(p.startswith(part) for p in texts)] == []
    assert not any("idget" in text for path, text in texts.items() if "gadget" in path)


@pytest.mark.parametrize("name", ["", "Semaphores", "a-b", "locks", "client"])
def test_a_name_that_will_not_do_is_refused(name: str) -> None:
    """What is no plural word, or is taken by a module, is refused by name."""
    with pytest.raises(ValueError, match=f"NAME={name}: "):
        skeleton(ROOT, name)


@pytest.mark.parametrize("about", ["no", 'a "quoted" thing', "two\nlines", "x" * 61])
def test_a_sentence_that_will_not_do_is_refused(about: str) -> None:
    """What a domain is for stands in docstrings and tables: it is one short line of plain text."""
    with pytest.raises(ValueError, match="ABOUT="):
        skeleton(ROOT, "gadgets", about)


def test_structs_are_named_in_the_singular() -> None:
    """The structs and permissions of a domain are named in the singular."""
    names = ("semaphores", "queues", "batches", "policies", "discovery", "progress")
    singulars = ["semaphore", "queue", "batch", "policy", "discovery", "progress"]
    assert [singular(name) for name in names] == singulars


def test_the_format_of_a_release_is_no_longer_new(tmp_path: Path) -> None:
    """Whoever makes a domain hears whether members that are out there have its format already."""
    page = tmp_path / "docs" / "operating.md"
    page.parent.mkdir()
    for version, release in (("0.0.1", "0.0.1"), (__version__, "")):
        page.write_text(f"| {FORMAT} | {version} | topics | |\n", encoding="utf-8")
        assert release_of_format(tmp_path) == release


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_new_domain_is_whole(tmp_path: Path) -> None:
    """In a copy of the checkout, a new domain passes the checks of style, types and shape, its own
    tests, and a hunt for the mistake that is planted in it."""
    for path in files():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / path, tmp_path / path)
    if (ROOT / ".mypy_cache").is_dir():
        shutil.copytree(ROOT / ".mypy_cache", tmp_path / ".mypy_cache")
    subprocess.run(["git", "init", "--quiet"], cwd=tmp_path, check=True)
    make(tmp_path, "trinkets", "small things that do one job")
    subprocess.run(["git", "add", "--all"], cwd=tmp_path, check=True)
    tests = ("tests/shape", "tests/domains/trinkets", "tests/api/auth/test_permissions.py")
    for command in (
        ["ruff", "check"],
        ["ruff", "format", "--check"],
        ["mypy"],
        ["pytest", "-q", "-p", "no:cacheprovider", "-m", "not slow", *tests],
        ["pytest", "-q", "-p", "no:cacheprovider", "tests/simulation", "-k", "trinket"],
    ):
        done = subprocess.run(
            [sys.executable, "-m", *command],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": f"{tmp_path}{os.pathsep}{tmp_path / 'sdk'}"},
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout + done.stderr
