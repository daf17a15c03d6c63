"""Reading text and PEM files as editors and shells save them."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization

from coordinator_sdk import TLS, Client, InvalidRequest
from coordinator_sdk.files import read_secret, text_of
from coordinator_sdk.trust import PEM_RULE, dialling_context
from tests.sdk.server import fake_server
from tests.support.certificates import Authority

SAVED: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "marked": lambda text: text.encode("utf-8-sig"),
    "crlf": lambda text: text.replace("\n", "\r\n").encode(),
    "notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
}
UTF_16: dict[str, Callable[[str], bytes]] = {
    "powershell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big-endian": lambda text: b"\xfe\xff" + text.encode("utf-16-be"),
    "unmarked utf-16": lambda text: text.encode("utf-16-le"),
}


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_text_is_the_same_however_it_was_saved(save: Callable[[str], bytes]) -> None:
    """Byte order marks and CRLF do not change a text."""
    text = "größe = 1\n\nzwei\n"
    assert text_of(save(text)).splitlines() == text.splitlines()


@pytest.mark.parametrize("save", UTF_16.values(), ids=UTF_16)
def test_utf16_is_rejected(save: Callable[[str], bytes]) -> None:
    """Without a byte order mark, it would otherwise be read as a different text."""
    with pytest.raises(ValueError, match="UTF-8"):
        text_of(save("S3cret"))


def test_undecodable_text_is_rejected_with_its_line() -> None:
    """A file in an old code page is refused with the line, not guessed."""
    with pytest.raises(ValueError, match=r"line 2 is not UTF-8: save it as UTF-8"):
        text_of(b"a\ngr\xf6\xdfe\n")


def test_a_secret_excludes_the_bom_and_the_line_end(tmp_path: Path) -> None:
    """Neither a file's byte order mark nor its line end is part of the secret; an empty one is no
    secret."""
    file = tmp_path / "secret"
    file.write_bytes("S3cret \r\n".encode("utf-8-sig"))
    assert read_secret(file) == "S3cret "
    file.write_bytes(b"\n")
    with pytest.raises(ValueError, match="is empty"):
        read_secret(file)


def with_cr(text: str) -> bytes:
    return text.replace("\n", "\r").encode()


def indented(text: str) -> bytes:
    return "".join(f"    {line}\n" for line in text.splitlines()).encode()


def with_indented_body(text: str) -> bytes:
    return indented(text).lstrip()


def with_mark_after_blank_line(text: str) -> bytes:
    return f"\n\N{BYTE ORDER MARK}{text}".encode()


@pytest.mark.parametrize("name", ["ca", "cert", "key"])
@pytest.mark.parametrize(
    "save",
    [*UTF_16.values(), indented, with_cr, with_indented_body, with_mark_after_blank_line],
    ids=[*UTF_16, "indented", "cr", "indented body", "inner mark"],
)
async def test_pem_that_openssl_would_skip_is_rejected(
    tmp_path: Path, save: Callable[[str], bytes], name: str
) -> None:
    """The error names the file and the rule, even if the file begins with a readable block."""
    authority = Authority(tmp_path)
    context = authority.context("localhost")
    ca, cert, key = map(Path, (authority.file, *authority.issue("client")))
    file = {"ca": ca, "cert": cert, "key": key}[name]
    file.write_bytes(file.read_bytes() + save(file.read_text()))
    for each in (ca, cert, key):
        os.utime(each, (1, 1))  # A file that was written just now is tried again.
    async with fake_server(context=context) as server:
        with pytest.raises(InvalidRequest, match=PEM_RULE) as caught:
            await Client(f"https://localhost:{server.port}", tls=TLS(ca, cert, key)).connect()
    assert str(file) in str(caught.value)


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
def test_concatenated_files_keep_every_authority(
    tmp_path: Path, save: Callable[[str], bytes]
) -> None:
    bundle = tmp_path / "bundle.pem"
    for name in ("first", "second"):
        (folder := tmp_path / name).mkdir()
        with bundle.open("ab") as file:
            file.write(save(Path(Authority(folder).file).read_text()))
    assert len(dialling_context(bundle).get_ca_certs()) == 2


@pytest.mark.parametrize("save", SAVED.values(), ids=SAVED)
async def test_pem_is_read_however_it_was_saved(
    tmp_path: Path, save: Callable[[str], bytes]
) -> None:
    """Certificates and keys work as Windows saves them."""
    authority = Authority(tmp_path)
    context = authority.context("localhost", verifies_clients=True)
    ca, cert, key = map(Path, (authority.file, *authority.issue("client")))
    for file in (ca, cert, key):
        file.write_bytes(save(file.read_text()))
    async with fake_server(context=context) as server:
        url = f"https://localhost:{server.port}"
        async with Client(url, tls=TLS(ca, cert, key)) as client:
            await client.kv.put("a")


@pytest.mark.medium
async def test_a_ca_without_key_usage_is_trusted_on_every_python(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A CA without a key usage is trusted, though Python 3.13 rejects it by default."""
    usual = ssl.create_default_context

    def of_3_13(*args: object, **named: object) -> ssl.SSLContext:
        context = usual(*args, **named)  # type: ignore[arg-type]
        context.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
        return context

    monkeypatch.setattr(ssl, "create_default_context", of_3_13)
    authority = Authority(tmp_path, has_key_usage=False)
    async with fake_server(context=authority.context("localhost")) as server:
        async with Client(f"https://localhost:{server.port}", tls=TLS(ca=authority.file)) as client:
            await client.kv.put("a")
    assert not dialling_context().verify_flags & ssl.VERIFY_X509_STRICT


@pytest.mark.medium
async def test_an_encrypted_key_is_reported(tmp_path: Path) -> None:
    """A password-protected private key is reported as such, by its own name."""
    authority = Authority(tmp_path)
    cert, key = map(Path, authority.issue("client"))
    lock = serialization.BestAvailableEncryption(b"planted")
    found = serialization.load_pem_private_key(key.read_bytes(), None)
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
    key.write_bytes(found.private_bytes(*form, lock))
    for file in (cert, key):
        os.utime(file, (1, 1))  # what was written just now is tried again
    with pytest.raises(InvalidRequest, match=r"tls\.key: '.*' is encrypted: pass its password"):
        await Client("https://localhost:1", tls=TLS(cert=cert, key=key)).connect()
