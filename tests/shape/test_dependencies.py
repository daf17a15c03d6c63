"""Every dependency has a documented reason."""

import json
import re
import sys
import tomllib
from importlib.metadata import packages_distributions

from packaging.requirements import Requirement

from tests.shape.source import ROOT


def declared() -> set[str]:
    """Return the names of all direct dependencies, those of the dashboard included."""
    wanted: list[str] = []
    for path in ("pyproject.toml", "sdk/pyproject.toml"):
        settings = tomllib.loads((ROOT / path).read_text(encoding="utf-8"))
        wanted += settings["project"]["dependencies"]
        for group in settings.get("dependency-groups", {}).values():
            wanted += [entry for entry in group if isinstance(entry, str)]
    package = json.loads((ROOT / "dashboards/web/package.json").read_text(encoding="utf-8"))
    # Fonts, and what only ties svelte to vite and typescript, go with those.
    tools = {name for name in package["devDependencies"] if re.fullmatch("[a-z]+(-core)?", name)}
    return tools | {re.split(r"[^\w-]", entry)[0] for entry in wanted}


def test_every_dependency_has_a_reason() -> None:
    """The page of decisions says for each direct dependency what it is for."""
    page = (ROOT / "docs/adr/README.md").read_text(encoding="utf-8")
    section = page.partition("## Dependencies")[2]
    first_cells = re.findall(r"^\| (`[^|]+) \|", section, re.MULTILINE)
    named = set(re.findall("`([^`]+)`", "\n".join(first_cells)))
    assert {name for name in declared() if not name.startswith("types-")} - named == set()


def server_requirements() -> list[Requirement]:
    """Return what the server's package requires."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))
    return [Requirement(entry) for entry in settings["project"]["dependencies"]]


def test_upper_bounds_match_their_documented_reasons() -> None:
    """The server's dependencies with an upper bound are those whose internals the page lists."""
    page = (ROOT / "docs/adr/README.md").read_text(encoding="utf-8")
    table = page.partition("| Dependency with an upper bound |")[2].partition("\n\n")[0]
    explained = set(re.findall(r"^\| `([^`]+)` \|", table, re.MULTILINE))
    bounded = {
        needed.name
        for needed in server_requirements()
        if any(bound.operator == "<" for bound in needed.specifier)
    }
    assert bounded == explained
    assert {"uvicorn", "websockets"} <= bounded


def test_locked_versions_are_within_the_declared_bounds() -> None:
    """Both lock files hold versions that the server's package admits."""
    for lock in ("requirements.lock", "requirements-dev.lock"):
        locked = dict(re.findall(r"^([\w.-]+)==([\w.]+)", (ROOT / lock).read_text(), re.MULTILINE))
        for needed in server_requirements():
            assert locked[needed.name] in needed.specifier, f"{lock}: {needed}"


def test_make_run_installs_what_the_examples_import() -> None:
    """`make demo` and the small programs need no package besides those of `make run`."""
    locked = re.findall(r"^([\w.-]+)==", (ROOT / "requirements.lock").read_text(), re.MULTILINE)
    packages = packages_distributions()
    folders = (ROOT / "examples", ROOT / "examples/order_system")
    imports = "\n".join(path.read_text() for folder in folders for path in folder.glob("*.py"))
    modules = set(re.findall(r"^(?:from|import) (\w+)", imports, re.MULTILINE))
    own = {"coordinator", "coordinator_sdk", "examples"} | sys.stdlib_module_names
    missing = {
        module
        for module in modules - own
        if not {name.lower() for name in packages[module]} & {name.lower() for name in locked}
    }
    assert "httpx" in modules
    assert missing == set()
