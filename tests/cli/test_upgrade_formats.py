"""A rolling restart never begins with a release that cannot read the cluster's data."""

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from coordinator import __version__
from coordinator.cli.cluster.upgrade import require_readable_format
from coordinator.cli.errors import CommandError
from coordinator.wire.command import FORMAT
from coordinator_sdk.testing import free_port
from tests.support.ctl import Ctl
from tests.support.member import running


@pytest.mark.process
@pytest.mark.medium
async def test_a_late_rollback_restarts_nothing(tmp_path: Path) -> None:
    """The refusal names the format, and the way back to the running release."""
    url = f"http://127.0.0.1:{free_port()}"
    words = ("upgrade", "--to", "0.8.0", "--restart", "echo ran; exit 3")
    async with running(tmp_path, listen_client_urls=(url,), advertise_client_urls=(url,)):
        done = await asyncio.to_thread(Ctl(url).run, *words)
    assert (done.returncode, done.stdout) == (1, "")
    assert f"format {FORMAT}" in done.stderr
    assert f"rollback.sh {__version__}" in done.stderr


def test_only_a_release_that_is_known_to_be_too_old_is_refused() -> None:
    """Patch releases have the format of their series. Future and unnamed releases pass."""
    status: Any = SimpleNamespace(version="0.7.0", format=6)
    for target in ("0.6.0", "0.6.1", "0.7.0", "0.10.0", "99.0.0", "nightly"):
        require_readable_format(target, [status])
    with pytest.raises(CommandError):
        require_readable_format("0.5.2", [status])
