"""Validating the settings for etcd's address and the credentials."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import pytest

from coordinator.config import Config
from coordinator.engines.etcd.settings import problems, tls_context
from tests.support.certificates import Authority

GOOD = Config(etcd_endpoints=("http://127.0.0.1:2379",), etcd_prefix="/coordinator/")


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        ({"etcd_endpoints": ()}, "--etcd-endpoints: at least one"),
        ({"etcd_endpoints": ("db:2379",)}, "--etcd-endpoints db:2379: expected http://HOST:PORT"),
        ({"etcd_cacert": __file__}, "--etcd-endpoints http://127.0.0.1:2379: https is needed"),
        ({"etcd_prefix": "/coordinator"}, "--etcd-prefix /coordinator: "),
        ({"etcd_prefix": ""}, "--etcd-prefix : "),
        ({"etcd_prefix": "/a b/"}, "--etcd-prefix /a b/: "),
        ({"etcd_user": "ada"}, "--etcd-user ada: needs a password"),
        ({"etcd_password": "x"}, "COORDINATOR_ETCD_PASSWORD: needs --etcd-user"),
    ],
)
def test_every_problem_names_flag_and_rule(change: dict[str, object], problem: str):
    """Invalid settings are refused before anything is dialled."""
    assert list(problems(GOOD)) == []
    (found,) = problems(dataclasses.replace(GOOD, **change))  # type: ignore[arg-type]
    assert found.startswith(problem)


def test_certificate_files_are_validated(tmp_path: Path):
    """A file that is missing, lacks its counterpart or is not a certificate is reported with its
    flag."""
    cert, key = Authority(tmp_path).issue("replica")
    good = dataclasses.replace(
        GOOD, etcd_endpoints=("https://db:2379",), etcd_cacert=cert, etcd_cert=cert, etcd_key=key
    )
    assert list(problems(good)) == []
    assert list(problems(dataclasses.replace(good, etcd_key=""))) == [
        "--etcd-cert and --etcd-key must be set together"
    ]
    assert list(problems(dataclasses.replace(good, etcd_cacert="gone.pem"))) == [
        "--etcd-cacert gone.pem: no such file"
    ]
    with pytest.raises(OSError, match=f"--etcd-cacert {__file__}: "):
        tls_context(dataclasses.replace(good, etcd_cacert=__file__))
    with pytest.raises(OSError, match=f"--etcd-cert {cert}, --etcd-key {cert}: "):
        tls_context(dataclasses.replace(good, etcd_key=cert))


def test_the_password_is_not_shown():
    """The repr of the settings omits the password, so they may be printed."""
    assert "hunter2" not in repr(
        dataclasses.replace(GOOD, etcd_user="ada", etcd_password="hunter2")
    )
