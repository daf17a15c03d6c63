"""Opening a log in PostgreSQL from the settings."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from coordinator.config import ConfigError
from coordinator.engines.postgres import open_log
from coordinator.engines.shared.core.ports import LogRefused
from tests.engines.postgres.settings import settings


def test_a_missing_driver_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the extra, the message has the command that installs what is missing."""
    monkeypatch.delitem(sys.modules, "coordinator.engines.postgres.log", raising=False)
    monkeypatch.delitem(sys.modules, "coordinator.engines.postgres.server", raising=False)
    monkeypatch.setitem(sys.modules, "asyncpg", None)
    with pytest.raises(LogRefused, match="pip install asyncpg"):
        open_log(settings("postgresql://db/shop"))


def test_a_missing_password_file_is_named(tmp_path: Path) -> None:
    """The error message names the flag."""
    with pytest.raises(ConfigError, match="--postgres-password-file .*: no such file"):
        open_log(settings("postgresql://db/shop", postgres_password_file=str(tmp_path / "none")))
