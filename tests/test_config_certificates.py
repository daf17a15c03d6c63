"""Messages about the settings for certificates and keys."""

import os
from dataclasses import replace

import pytest

from coordinator.config import Config, auth_rules, rules


@pytest.mark.parametrize("setting", ["cert_file", "peer_key_file", "oidc_jwks_file"])
def test_a_file_in_a_closed_folder_is_reported(tmp_path, monkeypatch, setting):
    """The error is injected, because no folder is closed to root."""
    file, real_stat = str(tmp_path / "file.pem"), os.stat

    def stat(path, **options):
        if str(path) == file:
            raise PermissionError
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    expected = f"--{setting.replace('_', '-')} {file}: permission denied; user {os.geteuid()} "
    assert any(each.startswith(expected) for each in rules.problems(Config(**{setting: file})))


def test_a_port_that_requires_certificates_is_not_called_open():
    secure, plain = "https://db.example:2379", "http://db.example:2378"
    config = Config(insecure_open=True, listen_client_urls=(secure, plain))
    assert secure in auth_rules.warnings(config)[0]
    (warning,) = auth_rules.warnings(replace(config, trusted_ca_file="ca.pem"))
    assert plain in warning
    assert secure not in warning
