"""Logging in to a real PostgreSQL: passwords, certificates and timeouts, as libpq handles them."""

from __future__ import annotations

import shutil
import signal
from pathlib import Path

import pytest

from coordinator.engines.shared.core.ports import LogRefused, LogUnreachable
from coordinator.net.tls.folder import CertificateFolder, CertificateRequest
from tests.engines.postgres.conftest import MakeLog
from tests.engines.postgres.servers import administer, programs, reached
from tools.postgres import LocalPostgres

pytestmark = [pytest.mark.medium, pytest.mark.process]


async def test_passwords_are_read_as_libpq_reads_them(
    make_log: MakeLog, postgres: LocalPostgres, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A plus sign in the URL is no space, and escapes in the password file are removed."""
    await administer(
        postgres,
        r"CREATE ROLE awkward LOGIN PASSWORD 'a+b:c\d'",
        "GRANT CREATE ON DATABASE coordinator TO awkward",
    )
    url = f"postgresql://awkward@127.0.0.1:{postgres.port}/coordinator"
    await make_log(f"{url}?password=a+b:c%5Cd").open()
    file = tmp_path / "pgpass"
    lines = (
        "# Comment",
        "other:*:*:*:wrong",
        "*:*:*:other:wrong",
        r"127.0.0.1:*:*:awkward:a+b\:c\\d",
    )
    file.write_text("\n".join(lines))
    file.chmod(0o600)
    monkeypatch.delenv("PGPASSWORD", raising=False)
    monkeypatch.setenv("PGPASSFILE", str(file))
    await make_log(url).open()


@pytest.mark.parametrize("name", ["sslrootcert", "sslcert"])
async def test_a_missing_tls_file_is_named(
    make_log: MakeLog, postgres: LocalPostgres, tmp_path: Path, name: str
) -> None:
    """A file that does not exist is a permanent error, which names the file."""
    with pytest.raises(LogRefused, match=f"{name} .*none.pem: No such file"):
        await make_log(f"{postgres.url}?sslmode=require&{name}={tmp_path}/none.pem").open()


@pytest.mark.slow
async def test_a_client_certificate_counts_with_the_system_authorities(
    make_log: MakeLog, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With `sslrootcert=system`, in the URL or the environment, the server is verified and the
    client's certificate is presented."""
    files = folder / "certificates"
    CertificateFolder(files).create(CertificateRequest(clients=("coordinator",)))
    server = LocalPostgres(folder / "server", programs()[-1])
    server.make()
    for name in ("server.pem", "server-key.pem", "ca.pem"):
        shutil.copy2(files / name, server.data / name)
        shutil.chown(server.data / name, server.data.owner())
    (server.data / "pg_hba.conf").write_text("hostssl all all 127.0.0.1/32 cert\n")
    server.start(
        "ssl=on", "ssl_cert_file=server.pem", "ssl_key_file=server-key.pem", "ssl_ca_file=ca.pem"
    )
    try:
        url = f"{server.url}?sslcert={files}/coordinator.pem&sslkey={files}/coordinator-key.pem"
        with pytest.raises(LogRefused, match="certificate verify failed"):
            await make_log(f"{url}&sslrootcert=system").open()
        monkeypatch.setenv("SSL_CERT_FILE", str(files / "ca.pem"))
        await make_log(f"{url}&sslrootcert=system").open()
        monkeypatch.setenv("PGSSLROOTCERT", "system")
        await make_log(f"{url}&sslmode=verify-full").open()
    finally:
        server.stop(signal.SIGQUIT)


@pytest.mark.slow
async def test_a_slow_login_succeeds(make_log: MakeLog, postgres: LocalPostgres) -> None:
    """A slow login continues while the caller retries, unless `connect_timeout` ends it."""
    slow = f"{postgres.url}?options=-c%20post_auth_delay%3D2"
    with pytest.raises(LogUnreachable, match="no answer"):
        await make_log(f"{slow}&connect_timeout=1").open()
    await reached(make_log(f"{slow}&connect_timeout=30").open)
    await reached(make_log(slow).open)
