"""`coordctl certs revoke`: members reject the client, and no later command undoes that."""

import ssl
from pathlib import Path

import pytest

from coordinator.cli.coordctl import main
from coordinator.net.tls.admission import rejection_reason
from coordinator.net.tls.material import read_material
from coordinator.net.tls.ports import TlsPort

PORT = TlsPort("client", "server.pem", "server-key.pem", ca_file="ca.pem", crl_file="revoked.crl")


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    certs("--client=alice", "--client=bob")


def certs(*words: str, status: int = 0) -> None:
    assert main(["certs", "--dir=.", *words]) == status


def current(name: str) -> bytes:
    return ssl.PEM_cert_to_DER_cert(Path(f"{name}.pem").read_text())


def is_revoked(certificate: bytes) -> bool:
    return "is revoked" in rejection_reason(PORT, read_material(PORT), certificate)


def test_revocation_covers_earlier_certificates_and_survives_renewal() -> None:
    issued = [current("alice")]
    for words in (["renew"], ["client", "alice", "--force"]):
        certs(*words)
        issued.append(current("alice"))
    assert not any(map(is_revoked, issued))
    for command in ("revoke alice", "renew", "new-ca", "renew", "revoke alice"):
        certs(*command.split())
        assert all(map(is_revoked, issued))
        assert not is_revoked(current("bob"))
        assert list(Path().glob("alice*")) == []


@pytest.mark.medium
def test_revocations_add_up_and_a_client_can_get_a_new_certificate() -> None:
    issued = current("alice"), current("bob")
    certs("revoke", "alice")
    certs("client", "alice")
    certs("revoke", "bob")
    assert all(map(is_revoked, issued))
    assert not is_revoked(current("alice"))


def test_an_unknown_name_changes_nothing() -> None:
    certs("revoke", "alice", "carol", status=1)
    assert not is_revoked(current("alice"))


@pytest.mark.medium
def test_revocation_fails_while_an_old_authority_vouches_for_the_client(capsys) -> None:
    certs("new-ca")
    certs("renew")
    newer = current("alice")
    certs("revoke", "alice", status=1)
    assert "drop-ca" in capsys.readouterr().err
    certs("drop-ca")
    assert is_revoked(newer)
    assert len(read_material(PORT).revocations) == 1
    certs("revoke", "alice")


@pytest.mark.medium
@pytest.mark.parametrize("words", [["renew"], ["revoke", "bob"]])
def test_a_folder_of_an_earlier_release_gets_a_list(words: list[str]) -> None:
    Path("revoked.crl").unlink()
    certs(*words)
    assert not is_revoked(current("alice"))
