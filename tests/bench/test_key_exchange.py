"""The benchmarks record the key exchange that was really negotiated."""

from __future__ import annotations

import ssl

import pytest

from tests.bench import key_exchange
from tests.support import production


@pytest.mark.parametrize(("curve", "name"), [("secp384r1", "P-384"), ("prime256v1", "P-256")])
def test_the_choice_of_the_server_is_found(curve: str, name: str, monkeypatch) -> None:
    server, client = production.server_context(), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context in (server, client):
        context.set_ecdh_curve(curve)
    monkeypatch.setattr(key_exchange.ssl, "SSLContext", lambda _: client)
    assert key_exchange.name_of(key_exchange.group_within_python(server)) == name
