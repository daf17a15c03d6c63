"""Members and the SDK do not weaken the system's TLS policy."""

from __future__ import annotations

import os
import pickle
import ssl
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Any

import pytest

from coordinator.config.suites import SUITES
from coordinator.net.tls.contexts import client_context, server_context
from coordinator_sdk import TLS
from tests.net.tls.authority import Authority

STRONG = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"
WEAK = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"
CONFIGURATION = """
openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = policy
[policy]
Ciphersuites = TLS_AES_256_GCM_SHA384
"""
COMPARISON = """
import pickle, ssl, sys
from coordinator.net.tls.contexts import client_context, server_context
from coordinator_sdk import TLS

port = pickle.load(sys.stdin.buffer)
system = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
assert "TLS_AES_128_GCM_SHA256" not in str(system.get_ciphers())
for context in (server_context(port), client_context(port), TLS().context()):
    assert context.minimum_version >= system.minimum_version
    assert context.maximum_version == system.maximum_version
    assert context.get_ciphers() == system.get_ciphers()
"""


@pytest.mark.medium
@pytest.mark.parametrize("rule", ["MinProtocol = TLSv1.3", "MaxProtocol = TLSv1.2"])
def test_the_configuration_of_openssl_applies(tmp_path: Path, rule: str) -> None:
    authority = Authority(tmp_path)
    configuration = tmp_path / "openssl.cnf"
    configuration.write_text(f"{CONFIGURATION}{rule}\n")
    subprocess.run(
        [sys.executable, "-c", COMPARISON],
        input=pickle.dumps(authority.port("peer", authority.issue("one"))),
        env={**os.environ, "OPENSSL_CONF": str(configuration)},
        check=True,
    )


@pytest.fixture
def strict_policy(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start each context as Debian's Python would; many builds discard these parts of a policy."""

    def apply(context: ssl.SSLContext, *_: Any) -> None:
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.set_ciphers(SUITES[STRONG])

    monkeypatch.setattr(ssl.SSLContext, "__init__", apply)
    monkeypatch.setitem(sysconfig.get_config_vars(), "PY_SSL_DEFAULT_CIPHERS", 2)


def tls12_suites(context: ssl.SSLContext) -> list[str]:
    return [suite["name"] for suite in context.get_ciphers() if suite["protocol"] != "TLSv1.3"]


@pytest.mark.usefixtures("strict_policy")
def test_a_stricter_policy_wins(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    port = authority.port("peer", authority.issue("one"), suites=(WEAK, STRONG))
    for context in (server_context(port), client_context(port), TLS().context()):
        assert context.minimum_version == ssl.TLSVersion.TLSv1_3
        assert tls12_suites(context) == [SUITES[STRONG]]


@pytest.mark.usefixtures("strict_policy")
def test_contradicting_flags_apply_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    authority = Authority(tmp_path)
    port = authority.port("peer", authority.issue("one"), suites=(WEAK,), max_version="TLS1.2")
    context = server_context(port)
    assert context.minimum_version == context.maximum_version == ssl.TLSVersion.TLSv1_2
    assert tls12_suites(context) == [SUITES[WEAK]]
    assert "--tls-max-version" in caplog.text
    assert "--cipher-suites" in caplog.text
