"""`coordctl certs`: the files that it writes, their trust relations, and renewal."""

from __future__ import annotations

import json
import os
import ssl
import stat
from pathlib import Path

import pytest
from cryptography import x509

from coordinator.cli.coordctl import main
from coordinator.net.tls.admission import rejection_reason
from coordinator.net.tls.contexts import client_context, server_context
from coordinator.net.tls.files import write_private
from coordinator.net.tls.folder import CannotMake, CertificateFolder, CertificateRequest
from coordinator.net.tls.material import hosts_of, read_material
from coordinator.net.tls.ports import TlsPort
from tests.net.tls.authority import agree

FILES = {
    f"{name}{ending}.pem"
    for name in ("ca", "peer-ca", "server", "peer", "client")
    for ending in ("", "-key")
}


def port(folder: Path, name: str, cert: str, ca: str) -> TlsPort:
    files = [str(folder / f"{one}.pem") for one in (cert, f"{cert}-key", ca)]
    return TlsPort(name, files[0], files[1], ca_file=files[2])


def meet(folder: Path, *, host: str = "localhost", client: str = "client") -> None:
    """Let a client and a server, and two members, agree on TLS."""
    server = port(folder, "client", "server", "ca")
    agree(server_context(server), client_context(port(folder, "client", client, "ca")), host)
    peer = port(folder, "peer", "peer", "peer-ca")
    agree(server_context(peer), client_context(peer), host)


def serial(folder: Path, name: str) -> int:
    content = (folder / f"{name}.pem").read_bytes()
    return x509.load_pem_x509_certificate(content).serial_number


def test_one_command_creates_authorities_and_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """One command creates working authorities and certificates, readable only by the owner, and
    prints the flags that take them."""
    monkeypatch.chdir(tmp_path)
    mask = os.umask(0)
    try:
        assert main(["certs", "--host", "10.0.0.1", "--host", "db1.test"]) == 0
    finally:
        os.umask(mask)
    folder = tmp_path / "certs"
    assert {one.name for one in folder.iterdir()} == {*FILES, "revoked.crl"}
    assert {stat.S_IMODE(one.stat().st_mode) for one in folder.iterdir()} == {0o600}
    assert stat.S_IMODE(folder.stat().st_mode) == 0o700
    for host in ("localhost", "127.0.0.1", "10.0.0.1", "db1.test"):
        meet(folder, host=host)
    for name, cert, ca in ("client", "server", "ca"), ("peer", "peer", "peer-ca"):
        read_material(port(folder, name, cert, ca))
    output = capsys.readouterr().out
    for flag in (
        "--cert-file certs/server.pem --key-file certs/server-key.pem",
        "--trusted-ca-file certs/ca.pem --client-cert-auth",
        "--peer-cert-file certs/peer.pem --peer-key-file certs/peer-key.pem",
        "--peer-trusted-ca-file certs/peer-ca.pem",
        "--cacert certs/ca.pem --cert certs/client.pem --key certs/client-key.pem",
    ):
        assert flag in output
    assert "PRIVATE" not in output


@pytest.mark.medium
@pytest.mark.threat("member-impersonation")
def test_a_client_is_never_a_member(tmp_path: Path) -> None:
    """Client and server certificates are not signed by the members' authority."""
    CertificateFolder(tmp_path).create(CertificateRequest())
    peer = port(tmp_path, "peer", "peer", "peer-ca")
    for name in "client", "server":
        # It trusts whom it has to; it is the member that refuses it.
        other = port(tmp_path, "peer", name, "peer-ca")
        context = client_context(other)
        context.maximum_version = ssl.TLSVersion.TLSv1_2
        with pytest.raises(ssl.SSLCertVerificationError):
            agree(server_context(peer), context)
        content = (tmp_path / f"{name}.pem").read_bytes()
        shown = ssl.PEM_cert_to_DER_cert(content.decode())
        assert "not a member's" in rejection_reason(peer, read_material(peer), shown)


@pytest.mark.medium
def test_nothing_is_overwritten(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Existing files are kept unless --force is passed."""
    folder = str(tmp_path)
    assert main(["certs", "--dir", folder]) == 0
    before = serial(tmp_path, "server")
    assert main(["certs", "--dir", folder]) == 1
    assert "server-key.pem" in capsys.readouterr().err
    assert serial(tmp_path, "server") == before
    assert main(["certs", "client", "client", "--dir", folder]) == 1
    assert main(["certs", "--dir", folder, "--force"]) == 0
    assert serial(tmp_path, "server") != before


def test_writing_through_a_symlink_keeps_the_link(tmp_path: Path) -> None:
    """The target of a symlink is rewritten with mode 0600, and the link remains a link."""
    link, file = tmp_path / "server.pem", tmp_path / "elsewhere.pem"
    file.write_text("old")
    link.symlink_to(file)
    write_private(link, b"new")
    assert (link.is_symlink(), file.read_text(), file.stat().st_mode & 0o777) == (
        True,
        "new",
        0o600,
    )


@pytest.mark.medium
def test_further_clients_get_certificates(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Further clients get certificates of the same authority, with their names."""
    folder = str(tmp_path)
    assert main(["certs", "client", "alice", "--dir", folder]) == 1
    assert "ca.pem: no such file" in capsys.readouterr().err
    assert main(["certs", "--dir", folder, "--client", "root"]) == 0
    capsys.readouterr()
    assert main(["certs", "client", "alice", "bob", "--dir", folder, "-w", "json"]) == 0
    assert json.loads(capsys.readouterr().out) == {"folder": folder, "made": ["alice", "bob"]}
    for name in "root", "alice", "bob":
        meet(tmp_path, client=name)
        found = x509.load_pem_x509_certificate((tmp_path / f"{name}.pem").read_bytes())
        assert found.subject.rfc4514_string() == f"CN={name}"


@pytest.mark.medium
def test_renewal_replaces_keys_and_keeps_names(tmp_path: Path) -> None:
    """Renewed certificates have new keys and the same names, and are trusted as before."""
    folder = CertificateFolder(tmp_path)
    folder.create(CertificateRequest(hosts=["db1.test", "10.0.0.1"]))
    keys = {name: (tmp_path / name).read_bytes() for name in FILES}
    assert folder.renew(30) == ["client", "peer", "server"]
    meet(tmp_path, host="db1.test")
    meet(tmp_path, host="10.0.0.1")
    changed = {name for name, content in keys.items() if (tmp_path / name).read_bytes() != content}
    assert changed == {
        name for name in FILES if "ca" not in name.split("-") and name != "ca.pem"
    } - {"peer-ca.pem"}


@pytest.mark.medium
def test_renewal_adds_a_machine_under_the_same_authorities(tmp_path: Path) -> None:
    """The members' certificates gain the host for good; those of clients do not."""
    CertificateFolder(tmp_path).create(CertificateRequest(hosts=["10.0.0.1"]))
    authorities = serial(tmp_path, "ca"), serial(tmp_path, "peer-ca")
    for flags in (["--host", "10.0.0.4"], []):
        assert main(["certs", "renew", "--dir", str(tmp_path), *flags]) == 0
        meet(tmp_path, host="10.0.0.1")
        meet(tmp_path, host="10.0.0.4")
    assert (serial(tmp_path, "ca"), serial(tmp_path, "peer-ca")) == authorities
    assert hosts_of(x509.load_pem_x509_certificate((tmp_path / "client.pem").read_bytes())) == []


@pytest.mark.medium
@pytest.mark.parametrize(
    ("verb", "ignored"),
    [
        ("create", ""),
        ("client", "host ca-days"),
        ("renew", "client ca-days force"),
        ("revoke", "host days ca-days force"),
        ("new-ca", "host client days force"),
        ("drop-ca", "host client days ca-days force"),
    ],
)
def test_an_unused_flag_is_refused(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], verb: str, ignored: str
) -> None:
    """Each unused flag is refused, even with its default value; --force never is."""
    assert main(["certs", "--dir", str(tmp_path)]) == 0
    assert capsys.readouterr().err == ""
    flags = ["--host=db4", "--client=client", "--days=365", "--ca-days=3650", "--force"]
    unused = [flag for flag in flags[:-1] if flag[2:].partition("=")[0] in ignored.split()]
    command = ["certs", verb, "--dir", str(tmp_path), *(set(flags) - set(unused))]
    for flag in unused:
        assert main([*command, flag]) == 128
    assert main(command) == 0


@pytest.mark.medium
def test_authorities_are_rotated_in_steps(tmp_path: Path) -> None:
    """During a rotation, certificates of old and new authorities are trusted; the old authorities
    are removed once none of their certificates is left."""
    folder = CertificateFolder(tmp_path)
    folder.create(CertificateRequest())
    old = tmp_path / "old"
    old.mkdir()
    for name in FILES:
        (old / name).write_bytes((tmp_path / name).read_bytes())
    folder.new_authorities(100)
    meet(tmp_path)
    with pytest.raises(CannotMake, match=r"client.pem was issued by an old CA: renew it first"):
        folder.drop_old_authorities()
    folder.renew(30)
    meet(tmp_path)
    both = server_context(port(tmp_path, "client", "server", "ca"))
    early = TlsPort(
        "client", str(old / "client.pem"), str(old / "client-key.pem"), str(tmp_path / "ca.pem")
    )
    agree(both, client_context(early))
    assert folder.drop_old_authorities() == ["ca", "peer-ca"]
    assert folder.drop_old_authorities() == []
    meet(tmp_path)
    with pytest.raises(ssl.SSLCertVerificationError):
        agree(server_context(port(tmp_path, "client", "server", "ca")), client_context(early))


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (["--host", "http://db1"], "--host http://db1: must be a host name"),
        (["--host", ""], "must be a host name"),
        (["--client", "../alice"], "--client ../alice: the name is reserved or is not a valid"),
        (["--client", "peer"], "peer: the name is reserved"),
        (["--client", "my-key"], "must not end in -key"),
        (["--days", "5000"], "--days: must be from 1"),
        (["make"], "is not one of create"),
        (["renew", "x"], "takes no arguments"),
        (["client"], "needs the name"),
        (["renew"], "no certificates to renew"),
        (["renew", "--host", "http://db1"], "must be a host name"),
        (["revoke"], "needs the name"),
        (["revoke", "ca"], "not a client certificate"),
        (["revoke", "peer"], "rotate the CAs"),
        (["revoke", "alice"], "no certificate for the client alice"),
        (["new-ca"], "no such file"),
    ],
)
def test_invalid_arguments_are_rejected(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], words: list[str], complaint: str
) -> None:
    """An invalid argument is rejected by name, and nothing is written."""
    assert main(["certs", "--dir", str(tmp_path / "certs"), *words]) != 0
    assert complaint in capsys.readouterr().err
    assert not (tmp_path / "certs").exists()
