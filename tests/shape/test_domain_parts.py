"""Package structure: the parts of a domain, and what the server imports from the SDK."""

import ast
import importlib.util
from collections.abc import Iterator
from pathlib import Path

from coordinator.all_domains import DOMAINS
from coordinator.cli.domain_commands import NOUNS
from tests.shape.domain_parts import MAIN_FEATURES, folder_of, parts
from tests.shape.source import ROOT, Source, sources

CONTRACT = (
    "coordinator_sdk.protocol",
    "coordinator_sdk.credentials",  # A member is a client of its discovery server.
    "coordinator_sdk.errors",
    "coordinator_sdk.files",
    "coordinator_sdk.reaching",
    "coordinator_sdk.trust",
)
"""What the server may import of the SDK; its CLI, being a client, may import all of it."""


def missing(root: Path, name: str) -> list[str]:
    """Return the parts of a domain that are missing below a root."""
    absent = []
    for part in parts(name):
        path = root / part
        is_module = path.is_file() or (path.with_suffix("") / "__init__.py").is_file()
        complete = any(path.glob("test_*.py")) if part.endswith("/") else is_module
        if not complete:
            absent.append(f"domain {name}: {part} is missing")
    return absent


def folders(package: str) -> set[str]:
    """Return the folders in a package; what another branch has left compiled is none."""
    found = (ROOT / "coordinator" / package).glob("*/*.py")
    return {f"{package}/{path.parent.name}" for path in found}


def listed() -> list[str]:
    """Return the domains by the one list that registers them."""
    return [domain.name for domain in DOMAINS]


def test_the_list_of_domains_is_complete() -> None:
    """DOMAINS registers every folder of a domain exactly once, and nothing else."""
    found = {*folders("domains"), *folders("recipes"), "compat/bootstrap_tokens"}
    assert sorted(map(folder_of, listed())) == sorted(found)


def test_only_the_main_features_are_in_domains() -> None:
    assert folders("domains") == set(map(folder_of, MAIN_FEATURES))


def test_every_domain_has_all_its_parts() -> None:
    """Every domain has model, commands, routes, recipe, protocol, tests, page, panel and a noun."""
    assert [line for name in listed() for line in missing(ROOT, name)] == []
    assert set(NOUNS.values()) == set(listed())


def test_a_missing_part_is_named(tmp_path: Path) -> None:
    """The part that a new domain lacks is named."""
    for part in parts("semaphores"):
        path = tmp_path / part
        if part.endswith("/"):
            path.mkdir(parents=True)
            (path / "test_commands.py").touch()
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.touch()
    assert missing(tmp_path, "semaphores") == []
    (tmp_path / "docs/extras/semaphores.md").unlink()
    (tmp_path / "tests/recipes/semaphores/test_commands.py").unlink()
    assert missing(tmp_path, "semaphores") == [
        "domain semaphores: tests/recipes/semaphores/ is missing",
        "domain semaphores: docs/extras/semaphores.md is missing",
    ]


def imported(source: Source) -> Iterator[tuple[int, str]]:
    """Yield (line, module) for every absolute import; `from a import b` gives `a.b`."""
    for node in ast.walk(source.tree):
        if isinstance(node, ast.Import):
            yield from ((node.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module and not node.level:
            yield from ((node.lineno, f"{node.module}.{alias.name}") for alias in node.names)


def test_the_server_sees_only_the_contract_of_the_sdk() -> None:
    """The server imports only the SDK's protocol, errors, files and connecting. The command line
    and the agent are clients, and may import anything."""
    breaches = [
        f"{source.path}:{line}: {name}"
        for source in sources("coordinator/")
        if not source.path.startswith(("coordinator/cli/", "coordinator/compat/consul_agent/"))
        for line, name in imported(source)
        if f"{name}.".startswith("coordinator_sdk.")
        and not f"{name}.".startswith(tuple(f"{allowed}." for allowed in CONTRACT))
    ]
    assert breaches == []


def test_alembic_stays_a_folder() -> None:
    """The alembic/ folder has no __init__.py, which would shadow the alembic package."""
    assert not (ROOT / "alembic" / "__init__.py").exists()
    spec = importlib.util.find_spec("alembic")
    assert spec is not None
    assert spec.origin is not None
