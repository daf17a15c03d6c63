"""Builds the server's wheel, without the dashboard and the manual, which take minutes."""

import shutil
import sys
from pathlib import Path

from tests.deploy.installed import copy_checkout, run
from tests.shape.source import ROOT
from tools.hatch_build import BUILDER, SKIP_DASHBOARD


def build_wheel(folder: Path, commit: str = "") -> Path:
    """Build the wheel of a commit, by default of the working tree, in a new folder."""
    source = folder / "source"
    source.mkdir(parents=True)
    if commit:
        run("git", "archive", f"--output={source}/source.tar", commit, cwd=ROOT)
        run("tar", "-xf", "source.tar", cwd=source)
    else:
        copy_checkout(source)
    (source / BUILDER).unlink()
    build = (sys.executable, "-m", "hatchling", "build", "--target=wheel", f"--directory={folder}")
    run("env", f"{SKIP_DASHBOARD}=1", *build, cwd=source)
    shutil.rmtree(source)
    (wheel,) = folder.glob("*.whl")
    return wheel
