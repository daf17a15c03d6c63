"""`make new-domain` generates a complete, working domain."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.cli.cluster.upgrade import FIRST_RELEASES
from coordinator.wire.command import FORMAT
from coordinator_sdk import __version__
from tests.shape.domain_parts import parts
from tests.shape.source import ROOT, files
from tools.new_domain import make, release_of_format, singular, skeleton


def test_every_part_of_a_domain_is_generated() -> None:
    """The skeleton has every part of a domain, and finds every list that it must be added to."""
    texts = skeleton(ROOT, "gadgets")
    assert [part for part in parts("gadgets") if not any(p.startswith(part) for p in texts)] == []
    assert not any("idget" in text for path, text in texts.items() if "gadget" in path)


@pytest.mark.parametrize("name", ["", "Semaphores", "a-b", "locks", "client"])
def test_an_invalid_domain_name_is_rejected(name: str) -> None:
    """A name that is not a plural word, or is taken by a module, is rejected and quoted."""
    with pytest.raises(ValueError, match=f"NAME={name}: "):
        skeleton(ROOT, name)


@pytest.mark.parametrize("about", ["no", 'a "quoted" thing', "two\nlines", "x" * 61])
def test_an_invalid_domain_description_is_rejected(about: str) -> None:
    """A domain's description goes into docstrings and tables, so it is one short plain line."""
    with pytest.raises(ValueError, match="ABOUT="):
        skeleton(ROOT, "gadgets", about)


def test_structs_are_named_in_the_singular() -> None:
    """The structs and permissions of a domain are named in the singular."""
    names = ("semaphores", "queues", "batches", "policies", "discovery", "progress")
    singulars = ["semaphore", "queue", "batch", "policy", "discovery", "progress"]
    assert [singular(name) for name in names] == singulars


def test_an_already_released_format_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The generator detects whether a released version already has the domain's format."""
    for version, release in (("0.0.1", "0.0.1"), (__version__, "")):
        monkeypatch.setitem(FIRST_RELEASES, FORMAT, version)
        assert release_of_format() == release


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.timeout(900)
def test_a_generated_domain_passes_all_checks(tmp_path: Path) -> None:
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
    tests = ("tests/shape", "tests/recipes/trinkets", "tests/api/login/test_permissions.py")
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
