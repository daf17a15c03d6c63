"""The packages are consistent, and none fetches another from an index."""

import re
import tomllib
from itertools import chain
from typing import Any

from packaging.requirements import Requirement

import coordinator
import coordinator_sdk
from tests.shape.source import ROOT, files


def project(path: str) -> dict[str, Any]:
    """Read what a pyproject.toml says of its package."""
    metadata: dict[str, Any] = tomllib.loads((ROOT / path).read_text(encoding="utf-8"))["project"]
    return metadata


SERVER, SDK = project("pyproject.toml"), project("sdk/pyproject.toml")


def test_no_package_asks_an_index_for_another_of_ours() -> None:
    """No index has the packages, so none of them names another one, not even in an extra."""
    for path in (path for path in files() if path.endswith("pyproject.toml")):
        metadata = project(path)
        lists = [
            metadata.get("dependencies", []),
            *metadata.get("optional-dependencies", {}).values(),
        ]
        assert [name for one in lists for name in one if name.startswith("coordinator")] == [], path


def test_the_server_declares_its_bundled_sdks_requirements() -> None:
    """The server carries the SDK: the same version, dependencies and scheduler for Celery.

    The server may need newer versions of those dependencies than the SDK, but never admits older.
    """
    of_server = {needed.name: needed for needed in map(Requirement, SERVER["dependencies"])}
    for needed in map(Requirement, SDK["dependencies"]):
        bounds = {bound.operator: bound.version for bound in of_server[needed.name].specifier}
        assert bounds[">="] in needed.specifier, needed.name
    assert coordinator.__version__ == coordinator_sdk.__version__
    group = "celery.beat_schedulers"
    assert SERVER["entry-points"][group] == SDK["entry-points"][group]


def test_the_sdk_admits_old_and_future_versions() -> None:
    """The SDK admits versions that other libraries are limited to, and has no upper bounds."""
    entries = [*SDK["dependencies"], *chain.from_iterable(SDK["optional-dependencies"].values())]
    ranges = {needed.name: needed.specifier for needed in map(Requirement, entries)}
    assert "15.0" in ranges["websockets"]
    assert "0.19.0" in ranges["msgspec"]
    assert {bound.operator for bounds in ranges.values() for bound in bounds} == {">="}


def test_package_metadata_is_complete() -> None:
    """Both packages say what they are, for whom, and under which licence; no address is made up."""
    for metadata in (SERVER, SDK):
        for field in ("description", "readme", "license", "license-files", "authors", "keywords"):
            assert metadata[field], field
        assert metadata["requires-python"] == ">=3.11"
        oldest = re.compile(r"Programming Language :: Python :: 3\.(\d+)")
        minors = [int(m[1]) for line in metadata["classifiers"] if (m := oldest.fullmatch(line))]
        assert minors[0] == 11
        assert "urls" not in metadata
