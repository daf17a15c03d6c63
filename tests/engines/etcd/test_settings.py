"""Validating the settings for etcd's address and the credentials."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from coordinator.engines.etcd.settings import EtcdSettings
from tests.support.certificates import Authority

GOOD = EtcdSettings(("http://127.0.0.1:2379",), "/coordinator/")


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"endpoints": ()}, "--etcd-endpoints: at least one"),
        ({"endpoints": ("db:2379",)}, "--etcd-endpoints db:2379: expected http://HOST:PORT"),
        ({"ca_file": __file__}, "--etcd-endpoints http://127.0.0.1:2379: https is needed"),
        ({"prefix": "/coordinator"}, "--etcd-prefix /coordinator: "),
        ({"prefix": ""}, "--etcd-prefix : "),
        ({"prefix": "/a b/"}, "--etcd-prefix /a b/: "),
        ({"user": "ada"}, "--etcd-user ada: needs a password"),
        ({"password": "x"}, "COORDINATOR_ETCD_PASSWORD: needs --etcd-user"),
    ],
)
def test_every_problem_names_flag_and_rule(change: dict[str, object], problem: str):
    """Invalid settings are refused before anything is dialled."""
    assert GOOD.problems() == []
    (found,) = dataclasses.replace(GOOD, **change).problems()  # type: ignore[arg-type]
    assert found.startswith(problem)


def test_certificate_files_are_validated(tmp_path: Path):
    """A file that is missing, lacks its counterpart or is not a certificate is reported with its
    flag."""
    cert, key = Authority(tmp_path).issue("replica")
    good = dataclasses.replace(
        GOOD, endpoints=("https://db:2379",), ca_file=cert, cert_file=cert, key_file=key
    )
    assert good.problems() == []
    assert dataclasses.replace(good, key_file="").problems() == [
        "--etcd-cert and --etcd-key must be set together"
    ]
    assert dataclasses.replace(good, ca_file="gone.pem").problems() == [
        "--etcd-cacert gone.pem: no such file"
    ]
    with pytest.raises(OSError, match=f"--etcd-cacert {__file__}: "):
        dataclasses.replace(good, ca_file=__file__).context()
    with pytest.raises(OSError, match=f"--etcd-cert {cert}, --etcd-key {cert}: "):
        dataclasses.replace(good, key_file=cert).context()


def test_the_password_is_not_shown():
    """The repr of the settings omits the password, so they may be printed."""
    assert "hunter2" not in repr(dataclasses.replace(GOOD, user="ada", password="hunter2"))
