"""How PostgreSQL's settings affect the guarantees."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from coordinator.engines.postgres.server_settings import ServerSettings, refusals, warnings

SOUND = ServerSettings(
    version=17,
    fsync="on",
    full_page_writes="on",
    isolation="read committed",
    synchronous_commit="on",
    synchronous_standbys="",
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


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"full_page_writes": "off"}, "full_page_writes"),
        ({"standbys": 1}, "synchronous_standby_names"),
        ({"synchronous_standbys": "*", "synchronous_commit": "local"}, "synchronous_commit"),
    ],
)
def test_settings_that_weaken_a_guarantee_are_reported(change: dict[str, Any], reason: str) -> None:
    """Settings that lose writes in a failover are allowed, and reported."""
    (warning,) = warnings(replace(SOUND, **change))
    assert reason in warning
    assert warnings(replace(SOUND, standbys=2, synchronous_standbys="*")) == []
