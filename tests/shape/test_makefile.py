"""The Makefile has the documented targets."""

import os
import re
import subprocess
from pathlib import Path

import pytest

from tests.shape.source import ROOT, files

PROMISED = (
    "run test test-full test-deferred test-nightly check fix ci bench drill sim soak raft-check "
    "cluster demo dist system-deps clean lock dashboard fuzz-parsers fuzz-requests"
).split()

MAKEFILE = (ROOT / "Makefile").read_text(encoding="utf-8")
TARGETS = dict(re.findall(r"^([a-z-]+):(?:[^#\n]*)##\s*(\S.*)$", MAKEFILE, re.MULTILINE))


def test_every_promised_target_exists() -> None:
    """Every promised target exists, is phony and has a one-line description."""
    assert [target for target in PROMISED if target not in TARGETS] == []
    phony = set(re.findall(r"^\.PHONY: ([a-z-]+)$", MAKEFILE, re.MULTILINE))
    assert sorted(set(TARGETS) - phony) == []


def test_help_lists_every_target() -> None:
    """`make help`, and `make` alone, list every target with its line."""
    for command in (["make", "help"], ["make"]):
        shown = subprocess.run(
            [*command, "--no-print-directory"], cwd=ROOT, capture_output=True, text=True, check=True
        ).stdout
        for target, line in TARGETS.items():
            assert re.search(rf"^  make {target} +{re.escape(line)}$", shown, re.MULTILINE)


def commands(path: str) -> list[str]:
    """Return the `make` commands that a page or a script tells."""
    text = (ROOT / path).read_text(encoding="utf-8")
    if path.endswith(".md"):
        spans = re.findall(r"`([^`\n]+)`", text)
        blocks = re.findall(r"^```\w*\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
        text = "\n".join([*spans, *blocks])
    return re.findall(r"^\s*(?:\$ )?make((?: [\w=./-]+)+)", text, re.MULTILINE)


def test_pages_name_only_targets_that_exist() -> None:
    """Every `make ...` in a page and in the build server's script exists."""
    unknown = [
        f"{path}: make{command}"
        for path in files()
        if path.endswith(".md") or path.startswith(".ci/")
        for command in commands(path)
        for word in command.split()
        if re.fullmatch("[a-z][a-z-]*", word) and word not in TARGETS
    ]
    assert unknown == []


def test_recipes_run_only_files_that_exist() -> None:
    """Every module and script that a recipe runs is in the checkout."""
    modules = set(re.findall(r"-m ((?:tests|tools|examples)[\w.]*)", MAKEFILE))
    wanted = {script: [script] for script in re.findall(r"\btools/\w+\.(?:sh|py)", MAKEFILE)}
    for module in modules:
        path = module.replace(".", "/")
        wanted[module] = [f"{path}.py", f"{path}/__main__.py"]
    missing = [name for name, paths in wanted.items() if not set(paths) & set(files())]
    assert sorted(missing) == []


def test_tests_of_pure_packages_skip_the_dashboard_build() -> None:
    """`make test` builds the dashboard first, unless only tests of pure packages are selected."""
    for wanted, is_built in {
        "": True,
        "-k lease -x": True,
        "tests/dashboard": True,
        "tests/replica": False,
        "tests/raft/test_log.py tests/wire -x": False,
        "tests/raft tests/dashboard": True,
    }.items():
        command = ["make", "--dry-run", "--no-print-directory", "test", f"ARGS={wanted}"]
        steps = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
        assert ("tools/dashboard.sh" in steps) == is_built, wanted


@pytest.mark.parametrize(
    ("setting", "markers"),
    [
        ("ARGS=-x", "not slow and not medium"),
        ("ARGS=--engine=postgres tests/api", "not slow"),
        ("MARK=not slow", "not slow"),
    ],
)
def test_medium_tests_run_on_request(setting: str, markers: str) -> None:
    """`make test` includes them if it is given a path or the markers, as it is in CI."""
    command = ["make", "--dry-run", "test", setting]
    steps = subprocess.check_output(command, cwd=ROOT, env={"PATH": os.environ["PATH"]}, text=True)
    assert f'-m "{markers}"' in steps


@pytest.mark.parametrize(
    ("existing", "settings", "wanted"),
    [
        (".data/compat-clients", [], ".data/raft"),
        (".data/log", [], ".data"),
        (".data/log", ["ENGINE=postgres"], ".data/postgres"),
        (".data/reports", ["DATA=elsewhere"], "elsewhere"),
    ],
)
def test_make_run_keeps_clear_of_the_files_of_tools(
    tmp_path: Path, existing: str, settings: list[str], wanted: str
) -> None:
    """A member refuses a directory with foreign files; existing data stays where it is."""
    (tmp_path / existing).mkdir(parents=True)
    skipped = ["--old-file=.venv/.installed-run", "--old-file=manual-in-background"]
    command = ["make", "--dry-run", "--file", str(ROOT / "Makefile"), *skipped, "run", *settings]
    environment = {"PATH": os.environ["PATH"]}
    printed = subprocess.check_output(command, cwd=tmp_path, env=environment, text=True)
    assert f'--data-dir "{wanted}"' in printed
