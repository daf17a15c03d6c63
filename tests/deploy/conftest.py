"""What the files of deploy/ describe, and the image, built once."""

import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.deploy import buildah
from tests.deploy.image import Image, build, can_mount


@pytest.fixture(
    scope="module", params=["emulated", pytest.param("buildah", marks=pytest.mark.nightly)]
)
def image(
    request: pytest.FixtureRequest, repository: Path, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Image]:
    """Build the image with each builder; the test skips if the builder can't run here."""
    if not can_mount():
        pytest.skip("needs root and mounts: the image can't be built")
    if request.param == "buildah" and not buildah.is_installed():
        pytest.skip("buildah or debootstrap is not installed: make test-nightly PARTS=image")
    folder = tmp_path_factory.mktemp("image")
    builder = buildah.build if request.param == "buildah" else build
    yield builder(repository / "deploy/Dockerfile", folder)
    shutil.rmtree(folder)


@pytest.fixture
def services(repository: Path) -> dict[str, Any]:
    """Return the services of the file."""
    text = (repository / "deploy/compose.yaml").read_text()
    found: dict[str, Any] = yaml.safe_load(text)["services"]
    return found


@pytest.fixture
def manifests(repository: Path) -> dict[tuple[str, str], Any]:
    """Return everything that the files describe, by kind and name."""
    paths = sorted((repository / "deploy/kubernetes").glob("*.yaml"))
    found = [one for path in paths for one in yaml.safe_load_all(path.read_text())]
    return {(one["kind"], one["metadata"]["name"]): one for one in found}
