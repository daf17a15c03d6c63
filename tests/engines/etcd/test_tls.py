"""A log in an etcd reached over TLS: trusted authorities, client certificates, and renewal."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from coordinator.config import Config
from coordinator.engines.etcd.log import EtcdLog
from coordinator.engines.etcd.settings import tls_context
from coordinator.engines.shared.core.ports import LogRefused, LogUnreachable
from tests.compat.etcd import EtcdServer, etcd_program, running_etcd
from tests.compat.etcd_v3.client import connected
from tests.engines.shared_core.batches import insist
from tests.support.certificates import Authority

pytestmark = [pytest.mark.slow, pytest.mark.process]


class Files:
    """The certificates of an etcd and of a replica, as they lie on disk."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        folder.mkdir()
        self.ca, self.cert, self.key = (str(folder / name) for name in ("ca", "cert", "key"))
        self.server_cert, self.server_key = str(folder / "s.crt"), str(folder / "s.key")

    def renew(self, authority: Authority) -> None:
        """Replace all of them by those of an authority."""
        shutil.copy(authority.file, self.ca)
        for made, place in zip(authority.issue("replica"), (self.cert, self.key), strict=True):
            shutil.copy(made, place)
        server = authority.issue("etcd")
        for made, place in zip(server, (self.server_cert, self.server_key), strict=True):
            shutil.copy(made, place)

    def begin_to_replace(self) -> None:
        """Leave the certificate of the replica as it is amid being written."""
        with open(self.cert, "r+b") as file:
            file.truncate(100)

    def settings(self, server: EtcdServer) -> Config:
        """Give what a replica is told."""
        return Config(
            etcd_endpoints=(server.url,),
            etcd_prefix="/log/",
            etcd_cacert=self.ca,
            etcd_cert=self.cert,
            etcd_key=self.key,
            etcd_allow_faulty=True,
        )


@asynccontextmanager
async def secured(tmp_path: Path, repository: Path) -> AsyncIterator[tuple[EtcdServer, Files]]:
    """Run an etcd that wants a certificate of everybody."""
    files = Files(tmp_path / "files")
    files.renew(Authority(tmp_path / "first"))
    flags = (
        "--client-cert-auth",
        f"--trusted-ca-file={files.ca}",
        f"--cert-file={files.server_cert}",
        f"--key-file={files.server_key}",
    )
    server = EtcdServer(etcd_program(repository), tmp_path, *flags, scheme="https")
    async with running_etcd(server):
        yield server, files


async def test_mutual_tls_needs_the_authority_and_a_certificate(
    tmp_path: Path, repository: Path
) -> None:
    """With the authority and a certificate signed by it, the connection works; without either, the
    error names what is missing."""
    async with secured(tmp_path, repository) as (server, files):
        settings = files.settings(server)
        log = EtcdLog(settings)
        await log.open()
        assert (await log.append("a", 0, b"1" * 100_000)).is_new
        await log.close()
        other = Authority(tmp_path / "other")
        for wrong, reason in (
            (replace(settings, etcd_cacert=other.file), "its certificate is not trusted"),
            (replace(settings, etcd_cert="", etcd_key=""), "TLS failed: .*certificate"),
        ):
            log = EtcdLog(wrong)
            with pytest.raises(LogRefused, match=reason):
                await log.open()
            await log.close()
        log = EtcdLog(
            Config(etcd_endpoints=(server.url.replace("https", "http"),), etcd_prefix="/log/")
        )
        with pytest.raises(LogUnreachable, match="should its URL be https[?]"):
            await log.open()
        await log.close()


async def test_a_certificate_names_the_user(tmp_path: Path, repository: Path) -> None:
    """The common name of a replica's certificate is its user: it needs no password."""
    async with secured(tmp_path, repository) as (server, files):
        settings = files.settings(server)
        async with connected(server.port, ssl=tls_context(settings)) as grpc:
            auth = "/etcdserverpb.Auth/"
            everything = {"permType": "READWRITE", "key": b"/log/", "range_end": b"/log0"}
            for name in ("root", "replica"):
                await grpc.call(f"{auth}UserAdd", name=name, options={"no_password": True})
                await grpc.call(f"{auth}RoleAdd", name=name)
                await grpc.call(f"{auth}UserGrantRole", user=name, role=name)
            await grpc.call(f"{auth}RoleGrantPermission", name="replica", perm=everything)
            await grpc.call(f"{auth}AuthEnable")
        log = EtcdLog(settings)
        await log.open()
        assert (await log.append("a", 0, b"")).is_new
        await log.close()
        other = EtcdLog(replace(settings, etcd_prefix="/other/"))
        with pytest.raises(LogRefused, match="permission denied"):
            await other.open()
        await other.close()


async def test_renewed_files_are_used(tmp_path: Path, repository: Path) -> None:
    """After certificates and authority are renewed, the same log continues with the new ones; while
    they are being replaced it uses the old ones."""
    async with secured(tmp_path, repository) as (server, files):
        log = EtcdLog(files.settings(server))
        await log.open()
        await log.append("a", 0, b"")
        await server.kill()
        files.begin_to_replace()
        await server.start()
        assert await insist(log.end) == 1
        await server.kill()
        files.renew(Authority(tmp_path / "second"))
        await server.start()
        assert await insist(log.end) == 1
        await log.close()
