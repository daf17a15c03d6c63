"""How a port admits a valid certificate."""

from __future__ import annotations

import ssl
import warnings
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import NameOID

from coordinator.net.tls import issuing
from coordinator.net.tls.admission import rejection_reason
from coordinator.net.tls.material import read_material
from tests.net.tls.authority import Authority


def test_a_three_letter_country_causes_no_warning(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A certificate with a three-letter country, as in etcd's own tests, is accepted without a
    warning on standard error."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        country = x509.NameAttribute(NameOID.COUNTRY_NAME, "USA", _validate=False)
        named = issuing._named
        monkeypatch.setattr(issuing, "_named", lambda name: x509.Name([country, *named(name)]))
        authority = Authority(tmp_path)
        files = authority.issue("member")
        port = authority.port("peer", files, allowed_cn="member")
        shown = ssl.PEM_cert_to_DER_cert(Path(files[0]).read_text())
        material = read_material(port)
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        assert rejection_reason(port, material, shown) == ""
