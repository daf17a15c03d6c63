"""Every dependency has a documented reason."""

import json
import re
import sys
import tomllib
from importlib.metadata import packages_distributions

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
