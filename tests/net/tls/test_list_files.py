"""A file of revocation lists is enforced as a whole, or refused."""

import datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding

from coordinator.config import ConfigError
from coordinator.net.tls.material import read_material
from coordinator.net.tls.ports import TlsPort
from coordinator.net.tls.revocation import id_of
from tests.net.tls.hierarchy import DAY, Hierarchy

DELTA = x509.DeltaCRLIndicator(1)
INDIRECT = x509.IssuingDistributionPoint(None, None, False, False, None, True, False)
VERSION_2, VERSION_1 = bytes.fromhex("020101300a"), bytes.fromhex("020100300a")
"""A list's version, and the start of the signature algorithm that follows it."""


@pytest.fixture
def company(tmp_path):
    return Hierarchy(tmp_path)


def revoked(company, content):
    """Return the names of the certificates that a file revokes."""
    files = {"ca_file": company.bundle("root"), "crl_file": company.write("lists", content)}
    material = read_material(TlsPort("client", *company.identity("member"), **files))
    pairs = company.pairs.items()
    return {name for name, pair in pairs if id_of(pair.certificate) in material.revoked}


def pem(company, issuer, name):
    return company.list_of(issuer, name).public_bytes(Encoding.PEM)


def der(company, issuer, name):
    return company.list_of(issuer, name).public_bytes(Encoding.DER)


def extended(company, extension, reason=x509.ReasonFlags.key_compromise):
    """Return a list of the root that has an extension, and an entry for ``sibling``."""
    root, now = company.pairs["root"], datetime.datetime.now(datetime.UTC)
    entry = x509.RevokedCertificateBuilder(company.pairs["sibling"].certificate.serial_number, now)
    entries = [entry.add_extension(x509.CRLReason(reason), critical=False).build()]
    builder = x509.CertificateRevocationListBuilder(
        root.certificate.subject, now, now + DAY, [], entries
    )
    signed = builder.add_extension(extension, critical=True).sign(root.key, hashes.SHA256())
    return signed.public_bytes(Encoding.PEM)


REFUSED = {
    "pem and der": lambda c: pem(c, "root", "former") + der(c, "lower", "leaf"),
    "der and pem": lambda c: der(c, "lower", "leaf") + pem(c, "root", "former"),
    "two in der": lambda c: der(c, "root", "former") + der(c, "lower", "leaf"),
    "last cut short": lambda c: pem(c, "root", "former") + pem(c, "lower", "leaf")[:-40],
    "first cut short": lambda c: pem(c, "lower", "leaf")[:-40] + pem(c, "root", "former"),
    "explicit version 1": lambda c: der(c, "root", "former").replace(VERSION_2, VERSION_1, 1),
    "indirect": lambda c: extended(c, INDIRECT),
    "delta alone": lambda c: extended(c, DELTA),
    "delta that lifts a hold": lambda c: (
        pem(c, "root", "sibling") + extended(c, DELTA, x509.ReasonFlags.remove_from_crl)
    ),
}


@pytest.mark.parametrize("kind", REFUSED)
def test_a_file_that_cannot_be_enforced_whole_is_refused(company, kind):
    with pytest.raises(ConfigError, match="--client-crl-file"):
        revoked(company, REFUSED[kind](company))


def test_text_certificates_and_a_delta_may_accompany_a_list(company):
    parts = [b"# The root's list\n", pem(company, "root", "former"), extended(company, DELTA)]
    parts += [company.pairs["root"].certificate_pem, pem(company, "lower", "leaf")]
    assert revoked(company, b"".join(parts)) == {"former", "sibling", "leaf"}


def test_the_case_of_an_issuer_does_not_matter(company):
    crl = company.list_of("root", "former", name=x509.Name.from_rfc4514_string("CN=ROOT"))
    assert revoked(company, crl.public_bytes(Encoding.DER)) == {"former"}


def test_an_extension_that_cannot_be_parsed_does_not_matter(company):
    """OpenSSL writes this one for ``issuerAltName=issuer:copy`` if the CA has no such names."""
    empty = x509.UnrecognizedExtension(x509.ExtensionOID.ISSUER_ALTERNATIVE_NAME, b"0\0")
    assert revoked(company, extended(company, empty)) == {"sibling"}


def test_bytes_of_a_list_in_der_are_not_taken_for_badly_saved_pem(company):
    odd = x509.UnrecognizedExtension(x509.ObjectIdentifier("2.999"), b"-\rA")
    crl = x509.load_pem_x509_crl(extended(company, odd))
    assert revoked(company, crl.public_bytes(Encoding.DER)) == {"sibling"}
