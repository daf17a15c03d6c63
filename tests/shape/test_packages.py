"""The packages are consistent, and none fetches another from an index."""

import re
import tomllib
from typing import Any

import coordinator
import coordinator_sdk
from tests.shape.source import ROOT, files


def project(path: str) -> dict[str, Any]:
    """Read what a pyproject.toml says of its package."""
    said: dict[str, Any] = tomllib.loads((ROOT / path).read_text(encoding="utf-8"))["project"]
    return said


SERVER, SDK = project("pyproject.toml"), project("sdk/pyproject.toml")


def test_no_package_asks_an_index_for_another_of_ours() -> None:
    """No index has the packages, so none of them names another one, not even in an extra."""
    for path in (path for path in files() if path.endswith("pyproject.toml")):
        said = project(path)
        lists = [said.get("dependencies", []), *said.get("optional-dependencies", {}).values()]
        assert [name for one in lists for name in one if name.startswith("coordinator")] == [], path


def test_the_server_declares_its_bundled_sdks_requirements() -> None:
    """The server carries the SDK: the same version, dependencies and scheduler for Celery."""
    assert set(SDK["dependencies"]) <= set(SERVER["dependencies"])
    assert coordinator.__version__ == coordinator_sdk.__version__
    group = "celery.beat_schedulers"
    assert SERVER["entry-points"][group] == SDK["entry-points"][group]


def test_package_metadata_is_complete() -> None:
    """Both packages say what they are, for whom, and under which licence; no address is made up."""
    for said in (SERVER, SDK):
        for field in ("description", "readme", "license", "license-files", "authors", "keywords"):
            assert said[field], field
        assert said["requires-python"] == ">=3.11"
        oldest = re.compile(r"Programming Language :: Python :: 3\.(\d+)")
        minors = [int(m[1]) for line in said["classifiers"] if (m := oldest.fullmatch(line))]
        assert minors[0] == 11
        assert "urls" not in said
