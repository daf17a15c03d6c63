"""An error in a settings file or a transaction names the invisible character that causes it."""

from pathlib import Path

import pytest

from coordinator.cli.errors import CommandError
from coordinator.cli.keys import txn
from coordinator.cli.server.etcd_file import read_file
from coordinator.config import ConfigError, resolve


def test_a_settings_file_names_the_character(tmp_path: Path) -> None:
    """Both the TOML file and etcd's YAML file do; the latter keeps a leading zero, too."""
    file = tmp_path / "settings"
    file.write_bytes(b'name = "a"\rlog-level = "info"\r')
    with pytest.raises(ConfigError, match="lone carriage return"):
        resolve({"config-file": str(file)}, {})
    file.write_bytes("name:\xa0a\n".encode())
    with pytest.raises(ConfigError, match="no-break space"):
        read_file(str(file))
    file.write_bytes(b"name: 01234\n")
    assert read_file(str(file)) == {"name": "01234"}


def test_a_transaction_names_the_character() -> None:
    """With CR as its line ending, a whole transaction arrives as one line."""
    with pytest.raises(CommandError, match="lone carriage return"):
        txn._parse_line(txn.compare_of, 'mod("a") > "0"\r\rput a b')
