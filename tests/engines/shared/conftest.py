"""Replicas that notice each other at once."""

import pytest

from coordinator.engines.shared.core import order


@pytest.fixture(autouse=True)
def quick_attendance(monkeypatch: pytest.MonkeyPatch) -> None:
    """Have the cluster look often who has come and gone."""
    monkeypatch.setattr(order, "REPLICAS_CHECK_MS", 20)
