"""A table of chains and revocation lists, judged by a member, ``openssl verify`` and etcd."""

from __future__ import annotations

import shutil
import subprocess
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path

import httpx
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.name import _ASN1Type

from coordinator.net.tls.credentials import TlsCredentials
from coordinator.net.tls.ports import TlsPort
from coordinator.net.tls.revocation import is_root
from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.net.tls.authority import agree
from tests.net.tls.hierarchy import Hierarchy
from tests.support.waiting import PATIENCE_SECONDS


@dataclass(frozen=True)
class Row:
    """A chain, a list, and the member's verdict.

    Attributes:
        is_admitted: The verdict.
        issuer: The authority whose list is tested.
        revoked: The certificates whose serial numbers are in that list.
        has_other_lists: Whether the chain's other authorities have published empty lists.
        is_reencoded: Whether the list has its issuer's name in another string type.
        twin: The certificate that has the same serial number as the root.
        openssl: Why ``openssl verify -crl_check_all`` has the opposite verdict, if it does.
        etcd: The same for etcd, which reads only the tested list.
    """

    is_admitted: bool
    issuer: str
    revoked: tuple[str, ...] = ()
    presented: tuple[str, ...] = ("leaf", "lower", "upper")
    trusted: tuple[str, ...] = ("root",)
    has_other_lists: bool = True
    is_expired: bool = False
    is_reencoded: bool = False
    twin: str = ""
    openssl: str = ""
    etcd: str = ""

    def tested_list(self, company: Hierarchy) -> x509.CertificateRevocationList:
        name = x509.NameAttribute(x509.NameOID.COMMON_NAME, self.issuer, _ASN1Type.PrintableString)
        return company.list_of(
            self.issuer,
            *self.revoked,
            is_expired=self.is_expired,
            name=x509.Name([name]) if self.is_reencoded else None,
        )

    def lists_file(self, company: Hierarchy) -> str:
        others = {"root", "upper", "lower"} - {self.issuer} if self.has_other_lists else ()
        return company.publish([self.tested_list(company), *map(company.list_of, others)])


ONLY_PRESENTED = "etcd checks only the certificates that the client sends."
REVOKES_ROOT = "OpenSSL takes the entry for the root itself, which would shut out every caller."
ROWS = {
    "nothing revoked": Row(True, "root"),
    "revoked leaf": Row(False, "lower", ("leaf",)),
    "revoked lower intermediate": Row(False, "upper", ("lower",)),
    "revoked upper intermediate": Row(False, "root", ("upper",)),
    "revoked intermediate of another chain": Row(True, "root", ("sibling",)),
    "issuer's name in another encoding": Row(False, "root", ("upper",), is_reencoded=True),
    "unrelated list": Row(True, "foreign", ("cousin",)),
    "unrelated list with the same serial number": Row(
        True, "foreign", ("upper",), etcd="etcd compares serial numbers, but not their issuers."
    ),
    "expired list that revokes": Row(False, "root", ("upper",), is_expired=True),
    "expired list that does not revoke": Row(
        True,
        "root",
        is_expired=True,
        openssl="OpenSSL refuses every chain then. A late list must not shut out all clients.",
    ),
    "intermediates without lists": Row(
        True,
        "root",
        has_other_lists=False,
        openssl="OpenSSL demands a list from every authority. A member enforces those it has.",
    ),
    "revoked intermediate that is only in the CA file": Row(
        False, "upper", ("lower",), ("leaf",), ("root", "upper", "lower"), etcd=ONLY_PRESENTED
    ),
    "revoked intermediate above a trusted one": Row(
        False, "root", ("upper",), ("leaf",), ("root", "upper", "lower"), etcd=ONLY_PRESENTED
    ),
    "revoked certificate that is sent but not needed": Row(
        True,
        "root",
        ("sibling",),
        ("leaf", "lower", "upper", "sibling"),
        etcd="etcd checks all that the client sends, not the chain that it has verified.",
    ),
    "other revoked leaf with the root's serial number": Row(
        True, "root", ("former",), twin="former", openssl=REVOKES_ROOT
    ),
    "the same with intermediates in the CA file": Row(
        True,
        "root",
        ("former",),
        ("leaf",),
        ("root", "upper", "lower"),
        twin="former",
        openssl=REVOKES_ROOT,
    ),
    "revoked leaf with the root's serial number": Row(
        False, "root", ("former",), ("former",), twin="former"
    ),
    "revoked intermediate with the root's serial number": Row(
        False, "root", ("upper",), twin="upper"
    ),
}
each_row = pytest.mark.parametrize("row", ROWS.values(), ids=ROWS)


@each_row
@pytest.mark.parametrize("side", ["client", "incoming peer", "outgoing peer"])
def test_the_verdict_of_a_member(row: Row, side: str, tmp_path: Path) -> None:
    company = Hierarchy(tmp_path, row.twin)
    port = TlsPort(
        "client" if side == "client" else "peer",
        *company.identity("member"),
        ca_file=company.bundle(*row.trusted),
        crl_file=row.lists_file(company),
    )
    other = TlsPort("peer", *company.identity(*row.presented), ca_file=company.bundle("root"))
    ours, theirs = TlsCredentials(port), TlsCredentials(other)
    if side == "outgoing peer":
        _, connection = agree(theirs.server, ours.client)
    else:
        connection, _ = agree(ours.server, theirs.client)
    assert (not ours.rejection_reason(connection)) == row.is_admitted


@pytest.mark.parametrize("revoked", [(), ("successor",)])
def test_a_trusted_authority_with_the_name_of_its_root_can_be_revoked(revoked, tmp_path: Path):
    company = Hierarchy(tmp_path)
    company.change_root_key()
    port = TlsPort(
        "client",
        *company.identity("member"),
        ca_file=company.bundle("root", "successor"),
        crl_file=company.publish([company.list_of("root", *revoked)]),
    )
    other = TlsPort("peer", *company.identity("leaf"), ca_file=company.bundle("root"))
    ours = TlsCredentials(port)
    connection, _ = agree(ours.server, TlsCredentials(other).client)
    assert bool(ours.rejection_reason(connection)) == bool(revoked)


@pytest.mark.parametrize("signer", ["root", "foreign"])
def test_only_its_own_signature_makes_an_authority_a_root(tmp_path: Path, signer: str) -> None:
    """Its extensions need not be readable."""
    pairs = Hierarchy(tmp_path).pairs
    root, key = pairs["root"], pairs[signer].key
    name, dates = root.certificate.subject, (datetime(2020, 1, 1), datetime(2120, 1, 1))
    builder = x509.CertificateBuilder(name, name, root.key.public_key(), 1, *dates)
    edi_party_name = bytes.fromhex("3007a505a1030c0161")
    odd = x509.UnrecognizedExtension(x509.ExtensionOID.SUBJECT_ALTERNATIVE_NAME, edi_party_name)
    certificate = builder.add_extension(odd, critical=False).sign(key, hashes.SHA256())
    with pytest.raises(x509.UnsupportedGeneralNameType):
        list(certificate.extensions)
    assert is_root(certificate) == (signer == "root")


@each_row
@pytest.mark.medium
@pytest.mark.skipif(not shutil.which("openssl"), reason="openssl is not installed")
def test_the_verdict_of_openssl(row: Row, tmp_path: Path) -> None:
    company = Hierarchy(tmp_path, row.twin)
    command = ["openssl", "verify", "-crl_check_all", "-CRLfile", row.lists_file(company)]
    command += ["-CAfile", company.bundle(*row.trusted)]
    command += ["-untrusted", company.bundle(*row.presented), company.bundle("leaf")]
    done = subprocess.run(command, capture_output=True, check=False)
    assert (done.returncode == 0) == (row.is_admitted != bool(row.openssl)), done


@each_row
@pytest.mark.slow
@pytest.mark.process
async def test_the_verdict_of_etcd(row: Row, tmp_path: Path, pytestconfig: pytest.Config) -> None:
    company = Hierarchy(tmp_path, row.twin)
    certificate, key = company.identity("member")
    listed = company.write("list.der", row.tested_list(company).public_bytes(Encoding.DER))
    flags = ["--cert-file", certificate, "--key-file", key, "--client-crl-file", listed]
    flags += ["--client-cert-auth", "--trusted-ca-file", company.bundle(*row.trusted)]
    flags += ["--heartbeat-interval=10", "--election-timeout=100"]
    server = EtcdServer(etcd_program(pytestconfig.rootpath), tmp_path, *flags, scheme="https")

    async def admits(*chain: str) -> bool:
        async with httpx.AsyncClient(verify=company.client(*chain), trust_env=False) as http:
            try:
                answer = await http.get(f"{server.url}/version", timeout=PATIENCE_SECONDS)
            except httpx.TransportError:
                return False
        return answer.is_success

    async with running_etcd(server):
        # OpenSSL adds the root to a lone certificate, and etcd would check its serial number too.
        assert await admits("member", "foreign")
        assert await admits(*row.presented) == (row.is_admitted != bool(row.etcd))
