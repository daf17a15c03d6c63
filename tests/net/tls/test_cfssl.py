"""Certificates of cfssl, made as usual for etcd, work as they are."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

import pytest

from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.ports import TlsPort
from tests.net.tls.authority import agree
from tests.net.tls.cfssl import CONFIG, USAGES, made


@pytest.mark.medium
@pytest.mark.parametrize("key", [{"algo": "ecdsa", "size": 256}, {"algo": "rsa", "size": 2048}])
def test_cfssl_certificates_work(tmp_path: Path, key: dict[str, Any]) -> None:
    """A server, a client and a member complete handshakes with cfssl certificates; the client's is
    not accepted as a member's."""
    if shutil.which("cfssl") is None or shutil.which("cfssljson") is None:
        pytest.skip("cfssl is not installed: make system-deps")
    (tmp_path / "config.json").write_text(json.dumps(CONFIG))
    names = [{"C": "DE", "O": "acme"}]
    made(tmp_path, "ca", ["-initca"], {"CN": "acme etcd", "key": key, "names": names})
    for name in USAGES:
        signing = ["-ca", "ca.pem", "-ca-key", "ca-key.pem", "-config", "config.json"]
        request = {"CN": name, "key": key, "names": names, "hosts": ["localhost", "127.0.0.1"]}
        made(tmp_path, name, [*signing, "-profile", name], request)

    def port(name: str, cert: str) -> TlsPort:
        files = [str(tmp_path / f"{one}.pem") for one in (cert, f"{cert}-key", "ca")]
        return TlsPort(name, files[0], files[1], ca_file=files[2])

    member = TlsCredentials(port("peer", "peer"))
    server, client = agree(member.server, member.client)
    assert member.rejection_reason(server) == member.rejection_reason(client) == ""
    front = TlsCredentials(port("client", "server"))
    member.client.load_cert_chain(tmp_path / "client.pem", tmp_path / "client-key.pem")
    server, _ = agree(front.server, member.client)
    assert front.rejection_reason(server) == ""
    server, _ = agree(member.server, member.client)
    assert "is not a member's" in member.rejection_reason(server)
