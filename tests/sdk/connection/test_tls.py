"""Client-side TLS: which servers it trusts, its own certificate, and its error messages."""

from __future__ import annotations

import asyncio
import os
import shutil
import ssl
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import TLS, Client, ConnectFailed, InvalidRequest
from coordinator_sdk._connection.endpoints import parse_endpoint
from coordinator_sdk._connection.lines import Line
from coordinator_sdk._connection.tls import TlsContexts, explain_tls_error
from coordinator_sdk.testing import free_port
from tests.sdk.refusals import FAST, refusal
from tests.sdk.server import FakeServer, fake_server
from tests.support.certificates import Authority
from tests.support.waiting import until

SECURE = parse_endpoint("https://localhost:1")


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    return Authority(tmp_path)


async def works(server: FakeServer, host: str, tls: TLS | None) -> None:
    """A client can connect."""
    async with Client(f"https://{host}:{server.port}", tls=tls, retry=FAST) as client:
        await client.kv.put("a")


async def fails(url: str, tls: TLS | None) -> str:
    """A client can't connect, and needs no time-out to know; gives what it says."""
    with pytest.raises(ConnectFailed) as caught:
        await Client(url, tls=tls, retry=FAST, connect_timeout=50).connect()
    assert str(caught.value).startswith(url)
    return str(caught.value)


@pytest.mark.production
async def test_a_server_is_trusted_by_its_ca(authority: Authority) -> None:
    """Trust depends on the CA and on the name: the endpoint's host, or server_name if given."""
    trusted = TLS(ca=authority.file)
    async with fake_server(context=authority.context("localhost", "db1")) as server:
        await works(server, "localhost", trusted)
        await works(server, "127.0.0.1", TLS(ca=authority.file, server_name="db1"))
        url = f"https://127.0.0.1:{server.port}"
        assert "for another name" in await fails(url, trusted)
        stranger = TLS(ca=Authority(authority.folder / "other", "other").file)
        assert "whose issuer this client does not trust" in await fails(url, stranger)
        assert "whose issuer this client does not trust" in await fails(url, None)
        await works(server, "127.0.0.1", TLS(verify=False))


@pytest.mark.production
async def test_an_expired_certificate_is_named(authority: Authority) -> None:
    """An expired certificate is distinguished from an untrusted one."""
    async with fake_server(context=authority.context("localhost", days=-1)) as server:
        explanation = await fails(f"https://localhost:{server.port}", TLS(ca=authority.file))
        assert explanation.endswith("presents a certificate that has expired")


@pytest.mark.medium
@pytest.mark.production
async def test_an_untrusted_endpoint_is_reported_once(
    authority: Authority, caplog: pytest.LogCaptureFixture
) -> None:
    """A client that found another endpoint warns of the one with a bad certificate, and not again
    on its next attempt there."""
    async with (
        fake_server(context=authority.context("localhost", days=-1)) as expired,
        fake_server(context=authority.context("localhost")) as server,
    ):
        urls = [f"https://localhost:{one.port}" for one in (expired, server)]
        async with Client(*urls, tls=TLS(ca=authority.file), retry=FAST, spread="none") as client:
            for _ in range(3):
                server.drop()
                await until(lambda: not client.connected)
                await client.kv.put("a")
    warnings = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert warnings == [f"{urls[0]} presents a certificate that has expired"]


@pytest.mark.medium
@pytest.mark.production
async def test_a_server_may_require_a_client_certificate(authority: Authority) -> None:
    """A client presents its certificate when asked; without one the error says so."""
    cert, key = authority.issue("client")
    async with fake_server(context=authority.context("localhost", verifies_clients=True)) as server:
        await works(server, "localhost", TLS(ca=authority.file, cert=cert, key=key))
        url = f"https://localhost:{server.port}"
        tls = TLS(ca=authority.file)
        await refusal("a client certificate, tls=TLS(cert=", url, tls=tls)


@pytest.mark.medium
@pytest.mark.parametrize("stopped_members", [0, 1])
async def test_a_client_without_a_certificate_is_not_told_to_start_a_server(
    authority: Authority, stopped_members: int
) -> None:
    """The error names the certificate, even if another endpoint is down."""
    async with fake_server(context=authority.context("localhost", verifies_clients=True)) as server:
        ports = [server.port, *(free_port() for _ in range(stopped_members))]
        urls = ",".join(f"https://localhost:{port}" for port in ports)
        assert "make run" not in await refusal("cert=", urls, tls=TLS(ca=authority.file))


@pytest.mark.parametrize(
    ("reason", "text"),
    [
        ("TLSV13_ALERT_CERTIFICATE_REQUIRED", "requires a client certificate"),
        ("TLSV1_ALERT_UNKNOWN_CA", "does not accept the certificate of this client"),
        ("WRONG_VERSION_NUMBER", "does not speak TLS: use http://localhost:1"),
        ("SOMETHING_ELSE", "cannot be reached over TLS: SOMETHING_ELSE"),
    ],
)
def test_openssl_alerts_are_explained(reason: str, text: str) -> None:
    """The peer's TLS alerts become a sentence that says how to fix the problem."""
    error = ssl.SSLError(1, reason)
    error.reason = reason
    explanation, is_certain = explain_tls_error(error, SECURE)
    assert f"https://localhost:1 {text}" in str(explanation)
    assert is_certain


@pytest.mark.medium
@pytest.mark.production
async def test_tls_to_plain_text_is_explained() -> None:
    """An https endpoint that speaks plain text is distinguished from an untrusted one."""
    async with fake_server(is_plain=True) as server:
        await refusal(f"http://127.0.0.1:{server.port}", f"https://127.0.0.1:{server.port}")


@pytest.mark.medium
@pytest.mark.production
async def test_plain_text_to_tls_is_explained(authority: Authority) -> None:
    """An http endpoint that speaks TLS is a hint to use https."""
    async with fake_server(context=authority.context("localhost")) as server:
        await refusal(f"https://127.0.0.1:{server.port}", f"http://127.0.0.1:{server.port}")


@pytest.mark.parametrize("missing", ["ca", "cert", "key"])
async def test_a_file_that_is_missing_is_named(authority: Authority, missing: str) -> None:
    """A file that cannot be read fails connect() by name."""
    cert, key = authority.issue("client")
    files: dict[str, Any] = {"ca": authority.file, "cert": cert, "key": key}
    files[missing] = authority.folder / "none"
    with pytest.raises(InvalidRequest, match="none' cannot be read: No such file") as caught:
        await Client("https://localhost:1", tls=TLS(**files)).connect()
    assert caught.value.details == {"field": f"tls.{missing}"}


@pytest.mark.medium
async def test_a_file_that_is_wrong_is_named(authority: Authority) -> None:
    """A file with the wrong contents fails connect() by name, without a terminal prompt."""
    cert, key = authority.issue("client")
    _, other_key = authority.issue("other")
    for path in (cert, key, other_key, authority.file):
        os.utime(path, (1, 1))
    for tls, text in (
        (TLS(ca=key), "tls.ca: .* contains no PEM certificate"),
        (TLS(cert=cert, key=cert), "tls.cert: .* does not contain a PEM certificate and its key"),
        (TLS(cert=cert, key=other_key), "tls.cert: .* does not match the private key"),
    ):
        with pytest.raises(InvalidRequest, match=text):
            await Client("https://localhost:1", tls=tls).connect()


@pytest.mark.medium
@pytest.mark.production
async def test_renewed_files_are_read_at_the_next_connection(authority: Authority) -> None:
    """A running client keeps working after its certificate and the CA have been replaced."""
    cert, key = authority.issue("client")
    ca = str(authority.folder / "trusted.pem")
    shutil.copy(authority.file, ca)
    later = Authority(authority.folder / "later", "later")
    tls = TLS(ca=ca, cert=cert, key=key)
    async with fake_server(context=authority.context("localhost", verifies_clients=True)) as server:
        async with Client(f"https://localhost:{server.port}", tls=tls, retry=FAST) as client:
            await client.kv.put("a")
            context = later.context("localhost", verifies_clients=True)
            async with fake_server(server.cluster, context=context) as renewed:
                for target, source in zip(
                    (ca, cert, key), (later.file, *later.issue("client")), strict=True
                ):
                    os.replace(source, target)
                client._connection._rotation.learn([f"https://localhost:{renewed.port}"])
                server.drop()
                await client.kv.put("b")
                assert client.endpoint.endswith(str(renewed.port))


@pytest.mark.medium
@pytest.mark.production
async def test_a_client_may_start_during_a_certificate_renewal(authority: Authority) -> None:
    """A certificate whose new key is not written yet is tried again until it is."""
    cert, key = authority.issue("client")
    new_cert, new_key = authority.issue("later")
    os.replace(new_cert, cert)
    async with fake_server(context=authority.context("localhost", verifies_clients=True)) as server:
        tls = TLS(ca=authority.file, cert=cert, key=key)
        client = Client(f"https://localhost:{server.port}", tls=tls, retry=FAST)
        connecting = asyncio.ensure_future(client.connect())
        while client._connection.protocol_state.last_error is None:  # noqa: ASYNC110 - nobody tells us
            await asyncio.sleep(0)
        assert "does not match the private key" in str(client._connection.protocol_state.last_error)
        os.replace(new_key, key)
        await connecting
        await client.close()


def test_files_may_change_while_they_are_read(
    authority: Authority, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A certificate that is replaced between the check of its age and the read is tried again."""
    cert, key = authority.issue("client")
    for path in (authority.file, cert, key):
        os.utime(path, (1, 1))
    tls_contexts, make = (
        TlsContexts(TLS(ca=authority.file, cert=cert, key=key)),
        TlsContexts._make_context,
    )

    def replaced_first(tls_contexts: TlsContexts) -> ssl.SSLContext:
        os.replace(authority.issue("later")[0], cert)
        return make(tls_contexts)

    monkeypatch.setattr(TlsContexts, "_make_context", replaced_first)
    with pytest.raises(ConnectFailed, match="does not match the private key"):
        tls_contexts.context(parse_endpoint("https://localhost:1"))


async def test_a_standby_opens_after_the_ca_file_was_deleted(authority: Authority) -> None:
    async with (
        fake_server(context=authority.context("localhost")) as server,
        Client(f"https://localhost:{server.port}", tls=TLS(ca=authority.file)) as client,
    ):
        os.unlink(authority.file)
        line = Line(client._connection, client._connection.endpoint, 30, is_urgent=False)
        await line.opened()
        line.close()
        await line.socket.lost


def test_the_context_is_made_once(authority: Authority) -> None:
    """As long as no file changes there is one context; a broken file does not replace it."""
    cert, key = authority.issue("client")
    tls_contexts = TlsContexts(TLS(ca=authority.file, cert=cert, key=key))
    assert tls_contexts.context(parse_endpoint("http://localhost:1")) is None
    first = tls_contexts.context(SECURE)
    assert tls_contexts.context(SECURE) is first
    os.replace(authority.issue("another")[0], cert)
    assert tls_contexts.context(SECURE) is first, "half of the files are new"
    os.replace(authority.folder / "another.key", key)
    second = tls_contexts.context(SECURE)
    assert second is not first
    Path(key).unlink()
    assert tls_contexts.context(SECURE) is second


def test_the_system_trust_store_is_the_default(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without tls=, an https endpoint is judged by the certificates that the system trusts."""
    loaded: list[ssl.SSLContext] = []
    monkeypatch.setattr(
        ssl.SSLContext, "load_default_certs", lambda self, purpose: loaded.append(self)
    )
    context = TlsContexts(None).context(SECURE)
    assert loaded == [context]
    assert context is not None
    assert context.verify_mode is ssl.CERT_REQUIRED
    assert context.check_hostname
