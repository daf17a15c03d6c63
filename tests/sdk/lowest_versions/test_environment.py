"""Build an environment with the SDK's lowest declared versions, and run tests of the SDK in it."""

import os
import re
import shutil
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

from tests.deploy import pythons
from tests.deploy.installed import run
from tests.shape.source import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

TESTS = (
    *("tests/sdk/lowest_versions/test_use.py", "tests/sdk/test_codec.py"),
    "tests/sdk/test_copy.py",
    "tests/sdk/connection/test_websocket.py",
    *("tests/sdk/connection/test_connection.py", "tests/sdk/connection/test_tls.py"),
    *("tests/sdk/test_telemetry.py", "tests/sdk/instances/test_transports.py"),
    "tests/sdk/instances/test_http_contract.py",
    *("tests/sdk/contrib", "tests/domains/services/test_channels.py"),
)
"""Real use, malformed input, and each extra. None of these imports the server."""
TOOLS = ("pytest-asyncio", "pytest-timeout", "hypothesis", "cryptography")
TOOLS_OF_EXTRAS = ("opentelemetry-sdk", "aiosqlite", "greenlet")
SETTINGS = """
[pytest]
asyncio_mode = auto
timeout = 60
pythonpath = .
markers =
    medium
    slow
    process
    production
"""


def lowest_versions() -> list[str]:
    """Pin each dependency of the SDK, and of its extras, to its lower bound."""
    project = tomllib.loads((ROOT / "sdk/pyproject.toml").read_text(encoding="utf-8"))["project"]
    extras = [entry for extra in project["optional-dependencies"].values() for entry in extra]
    pins = []
    for requirement in map(Requirement, [*project["dependencies"], *extras]):
        (lowest,) = (bound.version for bound in requirement.specifier if bound.operator == ">=")
        pins.append(f"{requirement.name}=={lowest}")
    return pins


def test_the_sdk_works_at_its_lowest_versions(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The SDK's wheel installs beside the lowest version of each dependency, and works there."""
    version = pythons.versions()[0]  # Old releases have no wheels for newer Pythons.
    python = pythons.find(version)
    if python is None:
        pytest.skip(f"there is no Python {version} here: `make pythons` gets it")
    programs, own = Path(sys.executable).parent, tmp_path / "venv/bin/python"
    build = (sys.executable, "-m", "build", "--no-isolation", "--wheel", "--outdir", tmp_path)
    run(*build, ROOT / "sdk", cwd=tmp_path)
    run(programs / "uv", "venv", "--quiet", "--python", python, tmp_path / "venv", cwd=tmp_path)
    wanted = [*map(str, tmp_path.glob("*.whl")), *lowest_versions(), *TOOLS, *TOOLS_OF_EXTRAS]
    run(programs / "uv", "pip", "install", "--quiet", "--python", own, *wanted, cwd=tmp_path)

    # Outside the checkout the server can't be imported, so the SDK starts the program on the PATH.
    shutil.copytree(ROOT / "tests", tmp_path / "tests", ignore=shutil.ignore_patterns("*.pyc"))
    (tmp_path / "tests/domains/conftest.py").unlink()  # It imports the server.
    shutil.copy(Path(__file__).with_name("root_conftest.py"), tmp_path / "tests/conftest.py")
    (tmp_path / "pytest.ini").write_text(SETTINGS)
    monkeypatch.setenv("PATH", str(programs), prepend=os.pathsep)
    selection = ("-k", "not slow and not postgresql", "--maxfail=5")
    output = run(own, "-m", "pytest", "-q", "--tb=short", *selection, *TESTS, cwd=tmp_path)
    assert re.search(r"^\d+ passed", output, re.MULTILINE), output
