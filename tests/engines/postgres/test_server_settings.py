"""How PostgreSQL's settings affect the guarantees."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from coordinator.engines.postgres.server_settings import (
    ServerSettings,
    has_async_standby,
    refusals,
    warnings,
)

SOUND = ServerSettings(
    version=17,
    fsync="on",
    full_page_writes="on",
    isolation="read committed",
    is_synchronous=False,
    standbys=0,
)


def test_default_server_settings_are_accepted() -> None:
    """The defaults of PostgreSQL need neither a refusal nor a warning."""
    assert refusals(SOUND) == warnings(SOUND) == []


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"version": 14}, "15 or newer"),
        ({"fsync": "off"}, "turn it on"),
        ({"isolation": "serializable"}, "default_transaction_isolation = 'read committed'"),
    ],
)
def test_settings_that_break_a_guarantee_are_refused(change: dict[str, Any], reason: str) -> None:
    """Each refusal says what to do."""
    (refusal,) = refusals(replace(SOUND, **change))
    assert reason in refusal


def test_standbys_are_safe_if_commits_wait_for_one() -> None:
    """A second host counts as a standby, even while it is not connected."""
    assert not has_async_standby(SOUND, hosts=1)
    assert has_async_standby(SOUND, hosts=2)
    assert has_async_standby(replace(SOUND, standbys=1), hosts=1)
    assert not has_async_standby(replace(SOUND, standbys=2, is_synchronous=True), hosts=3)


def test_torn_pages_are_reported() -> None:
    (warning,) = warnings(replace(SOUND, full_page_writes="off"))
    assert "full_page_writes" in warning
