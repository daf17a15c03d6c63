"""Builds the image of deploy/Dockerfile with buildah, in an empty environment.

The base image is a minimal Debian with Python, made by debootstrap, so no image registry is needed.
All images and containers are stored in the given folder. This takes root.
"""

from __future__ import annotations

import json
import shutil
import subprocess
from functools import partial
from pathlib import Path

from tests.deploy.image import AUTHORITIES, SYSTEM_PATH, TRUST, Image
from tests.shape.source import ROOT

PROGRAMS = ("buildah", "debootstrap")
BASE = "localhost/python-base"
BASE_PACKAGES = "ca-certificates,python3,python3-venv,python3-pip,python-is-python3"


def is_installed() -> bool:
    """Return whether this machine has the programs that `build` needs."""
    return all(shutil.which(name, path=SYSTEM_PATH) for name in PROGRAMS)


def build(dockerfile: Path, folder: Path) -> Image:
    """Build a Dockerfile from the checkout, and return the image as buildah describes it."""
    buildah = partial(_buildah, folder)
    _make_base(folder)
    buildah(
        # Only Docker's image format records a health check.
        *("build", "--format=docker", "--pull-never", "--isolation=chroot"),
        *(f"--build-arg=PYTHON_IMAGE={BASE}", "--tag=coordinator", f"--file={dockerfile}"),
        str(ROOT),
    )
    settings = json.loads(buildah("inspect", "--type=image", "coordinator"))["Docker"]["config"]
    (volume,) = settings["Volumes"]
    return Image(
        folder,
        Path(buildah("mount", buildah("from", "--pull-never", "coordinator"))),
        environment=dict(variable.split("=", 1) for variable in settings["Env"]),
        user=int(settings["User"].partition(":")[0]),
        directory=settings["WorkingDir"],
        entrypoint=settings["Entrypoint"],
        command=settings["Cmd"],
        healthcheck=settings["Healthcheck"]["Test"][1:],
        volume=volume,
        is_whole=True,
    )


def _make_base(folder: Path) -> None:
    """Make the image `BASE`, which trusts the same certificate authorities as this machine."""
    buildah, root = partial(_buildah, folder), folder / "base"
    _run("debootstrap", "--variant=minbase", f"--include={BASE_PACKAGES}", "bookworm", str(root))
    shutil.copy(AUTHORITIES, root / AUTHORITIES.relative_to("/"))
    (root / "etc/hosts").touch()  # A container mounts its own here.
    container = buildah("from", "scratch")
    buildah("add", container, str(root), "/")
    variables = {"PATH": SYSTEM_PATH, **TRUST}
    buildah("config", *(f"--env={name}={value}" for name, value in variables.items()), container)
    buildah("commit", "--rm", container, BASE)
    shutil.rmtree(root)


def _buildah(folder: Path, *arguments: str) -> str:
    storage = (f"--root={folder / 'storage'}", f"--runroot={folder / 'run'}")
    return _run("buildah", *storage, "--storage-driver=vfs", *arguments)


def _run(*command: str) -> str:
    """Run a program with no variable but PATH, and without leaving mounts; return its output."""
    done = subprocess.run(
        ["unshare", "--mount", *command],
        env={"PATH": SYSTEM_PATH},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{command}\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
    return done.stdout.strip()
