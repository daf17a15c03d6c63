"""A command of coordctl starts quickly, because it loads no other command."""

import subprocess
import sys
from importlib import import_module

import pytest

from coordinator.cli import coordctl


def test_each_command_needs_only_its_own_module(monkeypatch: pytest.MonkeyPatch) -> None:
    commands = list(coordctl.build_parser().sections)
    assert {"get", "lock", "api-key", "version"} <= set(commands)
    loaded: list[str] = []
    monkeypatch.setattr(
        coordctl, "import_module", lambda name: loaded.append(name) or import_module(name)
    )
    for command in commands:
        loaded.clear()
        assert list(coordctl.build_parser([command]).sections) == [command]
        assert len(loaded) <= 1, command


@pytest.mark.process
@pytest.mark.medium
def test_reading_a_key_loads_neither_the_server_nor_other_features() -> None:
    program = (
        "import sys, coordinator.cli.coordctl as c; c.build_parser(['get']); print(*sys.modules)"
    )
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    unwanted = ("coordinator.config", "coordinator.state", "coordinator_sdk.services", "fastapi")
    assert [name for name in loaded if name.startswith(unwanted)] == []
