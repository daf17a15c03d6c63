"""The import rules of pyproject.toml catch what they are there for: each is broken on purpose.

A skeleton of the source tree, one file with a docstring per package, is laid out beside the real
rules; then one forbidden import is planted in it.
"""

import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.shape.source import ROOT

RULES = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["tool"]["importlinter"]
LAYERS = next(c["layers"] for c in RULES["contracts"] if c["type"] == "layers")
PACKAGES = re.findall(r"\w+", " ".join(LAYERS))
STATE = ("machine", "grants", "quotas", "permissions", "sessions", "keyspace")
ENGINES = ("raft", "shared", "shared/core", "etcd", "postgres")
MODULES = [
    *(f"coordinator/{package}/__init__.py" for package in PACKAGES),
    *(f"coordinator/state/{folder}/__init__.py" for folder in STATE),
    "coordinator/state/domain.py",
    "coordinator/state/growth.py",
    *(f"coordinator/engines/{folder}/__init__.py" for folder in ENGINES),
    "coordinator/net/grpc/__init__.py",
    "coordinator/compat/etcd_v3/__init__.py",
    "coordinator/storage/state.py",
    "coordinator/raft/core.py",
    "coordinator/api/routes.py",
    *(
        f"coordinator/domains/{domain}/{module}.py"
        for domain in ("locks", "services")
        for module in ("__init__", "model", "commands", "api")
    ),
    *(
        f"coordinator/{domain}/{module}.py"
        for domain in ("recipes/jobs", "compat/bootstrap_tokens")
        for module in ("__init__", "model", "commands")
    ),
    "coordinator/compat/etcd_v3/errors.py",
    "coordinator/compat/etcd_v3/messages/__init__.py",
    "coordinator/compat/etcd_v3/http2/__init__.py",
    *(f"coordinator/compat/etcd_v3/http2/{module}.py" for module in ("grpc_responses", "headers")),
    "sdk/coordinator_sdk/errors.py",
    "sdk/coordinator_sdk/client.py",
    "sdk/coordinator_sdk/protocol/__init__.py",
]
LINT = "from importlinter.cli import lint_imports_command; lint_imports_command()"
SKELETON = dict.fromkeys(MODULES, "") | {
    "coordinator/__init__.py": "",
    "sdk/coordinator_sdk/__init__.py": "",
    "coordinator/storage/state.py": "import sqlalchemy",
    "sdk/coordinator_sdk/contrib/__init__.py": "",
    "sdk/coordinator_sdk/contrib/sqlalchemy.py": "import sqlalchemy",
    "coordinator/cli/__init__.py": "import coordinator.app, coordinator_sdk.client",
    "coordinator/domains/locks/api.py": "import fastapi\nfrom coordinator.api import routes",
    "coordinator/domains/locks/commands.py": "from coordinator.replica import __name__",
}


def lint(
    folder: Path, planted: dict[str, str] | None = None, rules: str = "pyproject.toml"
) -> subprocess.CompletedProcess[str]:
    """Check a skeleton, with code planted in some of its files, against the real rules."""
    shutil.copy(ROOT / rules, folder / "rules.toml")
    for path, code in {**SKELETON, **(planted or {})}.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(f'"""A module."""\n{code}\n')
    return subprocess.run(
        [sys.executable, "-c", LINT, "--no-cache", "rules.toml"],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": f"{folder}{os.pathsep}{folder / 'sdk'}"},
        capture_output=True,
        text=True,
        check=False,
    )


def test_a_clean_skeleton_keeps_every_import_contract(tmp_path: Path) -> None:
    """A package skeleton without a forbidden import keeps every contract."""
    for rules in ("pyproject.toml", "tools/cycles.toml"):
        result = lint(tmp_path, rules=rules)
        assert result.returncode == 0, result.stdout + result.stderr


@pytest.mark.parametrize(
    ("path", "code", "rule"),
    [
        ("coordinator/raft/core.py", "import asyncio", "core is pure"),
        ("coordinator/state/keyspace/index.py", "from time import time", "core is pure"),
        ("coordinator/state/sessions/clock.py", "import random", "core is pure"),
        ("coordinator/domains/locks/model.py", "import os", "core is pure"),
        ("sdk/coordinator_sdk/protocol/frames.py", "import websockets", "core is pure"),
        ("coordinator/raft/core.py", "import coordinator.config", "those below"),
        (
            "coordinator/state/keyspace/index.py",
            "import coordinator.raft",
            "those below",
        ),
        ("coordinator/node/loop.py", "import coordinator.engines", "those below"),
        ("coordinator/api/routes.py", "import coordinator.server", "those below"),
        (
            "coordinator/state/grants/queue.py",
            "import coordinator.state.machine",
            "stacked",
        ),
        ("coordinator/node/loop.py", "import coordinator.domains", "those below"),
        ("coordinator/extra/__init__.py", "", "those below"),
        (
            "coordinator/domains/locks/api.py",
            "import coordinator.domains.services.model",
            "never imports another domain",
        ),
        ("coordinator/recipes/jobs/model.py", "import os", "core is pure"),
        ("coordinator/app/__init__.py", "import coordinator.recipes.jobs", "Only the wiring"),
        ("coordinator/app/__init__.py", "import coordinator.compat.etcd_v3", "Only the wiring"),
        ("coordinator/server/serving.py", "import coordinator.recipes.jobs", "Only the wiring"),
        ("coordinator/node/loop.py", "import sqlalchemy", "SQLAlchemy stays"),
        ("sdk/coordinator_sdk/client.py", "import coordinator.wire", "SDK knows nothing"),
    ],
)
def test_a_forbidden_import_is_caught(tmp_path: Path, path: str, code: str, rule: str) -> None:
    """A forbidden import breaks the contract that forbids it."""
    result = lint(tmp_path, {path: code})
    assert result.returncode == 1
    broken = re.findall(r"^(.+) BROKEN\b", result.stdout, re.MULTILINE)
    assert any(rule in name for name in broken), result.stdout


@pytest.mark.parametrize(
    ("path", "code"),
    [
        ("_parts/pages.py", "from .. import locks"),
        ("locks.py", "from . import elections"),
        ("extra.py", ""),
    ],
)
def test_the_layers_of_the_sdk_are_enforced(tmp_path: Path, path: str, code: str) -> None:
    """An import from above or from an independent feature is caught, as is an unlisted module."""
    sdk = {str(each.relative_to(ROOT)): "" for each in ROOT.glob("sdk/coordinator_sdk/**/*.py")}
    result = lint(tmp_path, sdk | {f"sdk/coordinator_sdk/{path}": code}, "tools/sdk_layers.toml")
    assert "imports only from those below it BROKEN" in result.stdout, result.stdout


def test_a_cycle_is_caught(tmp_path: Path) -> None:
    """Two modules that import each other are caught, unless they do so only for types."""
    there = {"coordinator/raft/core.py": "import coordinator.raft.log"}
    back = "import coordinator.raft.core"
    typed = f"from typing import TYPE_CHECKING\nif TYPE_CHECKING:\n    {back}"
    cycle = lint(tmp_path, there | {"coordinator/raft/log.py": back}, "tools/cycles.toml")
    assert cycle.returncode == 1
    assert "No cycles while running BROKEN" in cycle.stdout
    alone = lint(tmp_path, there | {"coordinator/raft/log.py": typed}, "tools/cycles.toml")
    assert alone.returncode == 0, alone.stdout
