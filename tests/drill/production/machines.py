"""A workstation and up to four Debian hosts, on which the manual's recipes run as printed."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import psutil
import pytest

from coordinator_sdk import TLS
from coordinator_sdk.sync import Client
from tests.deploy import nspawn
from tests.deploy.installed import run
from tests.deploy.wheels import build_wheel
from tests.deploy.workstation import Workstation, write_program
from tests.docs.blocks import blocks
from tests.drill.production import allocated
from tests.shape.source import ROOT
from tests.support import slow_disk
from tests.support.waiting import block_until

ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4")
VOLUME = "/srv/volume"
"""A directory that stands for the manual's block device, because a container has none."""


def host_of(url: str) -> str:
    """Return the machine that a URL leads to."""
    return urlsplit(url).hostname or ""


class Site(Workstation):
    """A workstation with today's `coordctl`, and the machines that it administers.

    Attributes:
        machines: The hosts that were added, by address.
        logs: Has one file for each member and application.
    """

    def __init__(self, folder: Path, wheels: Path) -> None:
        super().__init__(folder, build_wheel(folder / "wheel"))
        self._wheels = wheels
        self.machines: dict[str, nspawn.Host] = {}
        self.logs = self.folder / "logs"
        self.logs.mkdir()
        run("ssh-keygen", "-t", "ed25519", "-N", "", "-f", "key", cwd=self.folder)
        host_key = (nspawn.image() / "etc/ssh/ssh_host_ed25519_key.pub").read_text()
        (self.folder / "known_hosts").write_text(f"* {host_key}")
        settings = (
            f"IdentityFile {self.folder}/key",
            f"UserKnownHostsFile {self.folder}/known_hosts",
            "IdentityAgent none",
            "BatchMode yes",
            "KexAlgorithms curve25519-sha256",
        )
        (self.folder / "ssh_config").write_text("\n".join((*settings, "")))
        ssh = f'exec {shutil.which("ssh")} -F "{self.folder}/ssh_config" "$@"'
        write_program(self.programs / "ssh", ssh)

    def add_machines(self, *addresses: str) -> None:
        """Boot empty machines, each with a data volume whose syncs take a realistic time."""
        mount = blocks(ROOT / "docs/operating/production.md")["volume.sh"]
        mount = mount.replace("/dev/mapper/coordinator", VOLUME)
        mount = mount.replace("ext4 defaults,nofail 0 2", "none bind,nofail 0 0")
        for address in addresses:
            log = self.logs / f"{address}.log"
            host = nspawn.Host(self.folder / address, address, self._wheels, log)
            self.machines[address] = host
            host.write("etc/ssh/operators", (self.folder / "key.pub").read_text())
            shutil.copytree(slow_disk.SITE, host.folder / "srv/slow-disk")
            shutil.copy(allocated.__file__, host.folder / "srv/slow-disk")
            with (host.folder / "srv/slow-disk/sitecustomize.py").open("a") as site:
                site.write("\nimport allocated\n\nallocated.install()\n")
            host.write(
                "etc/systemd/system/coordinator.service.d/slow-disk.conf",
                "[Service]\nEnvironment=PYTHONPATH=/srv/slow-disk\n",
            )
            host.boot()
            host.run(f"mkdir {VOLUME}\n{mount}")

    @property
    def urls(self) -> list[str]:
        """The members' client URLs."""
        return [f"https://{host}:2379" for host in self.hosts]

    def certificate(self, user: str) -> tuple[str, str, str]:
        """Return the paths of the CA, and of a user's certificate and key."""
        certs = self.checkout / "certs"
        return f"{certs}/ca.pem", f"{certs}/{user}.pem", f"{certs}/{user}-key.pem"

    def client(self, user: str = "root", first: str = "", **options: Any) -> Client:
        """Create a client that presents a user's certificate, with the host ``first`` in front."""
        urls = sorted(self.urls, key=lambda url: host_of(url) != first)
        return Client(*urls, tls=TLS(*self.certificate(user)), **options)

    def await_voters(self) -> None:
        """Wait until exactly the hosts are voters, with their own names and HTTPS URLs."""
        expected = {(host_of(url), False, url) for url in self.urls}
        with self.client() as root:

            def found() -> set[tuple[object, ...]]:
                return {(m.name, m.is_learner, *m.client_urls) for m in root.cluster.members()}

            block_until(f"the voters {self.hosts}", lambda: found() == expected)
            assert root.auth.status().enabled, "authentication is off"

    def member(self, host: str) -> psutil.Process:
        """Return a member's process, which must be running."""
        process = self.machines[host].member()
        assert process, f"the member {host} has exited"
        return process

    def state_folder(self, host: str) -> Path:
        """Return the directory with a running machine's data and backups."""
        return self.machines[host].files / "var/lib/coordinator"

    def allocated_bytes(self, host: str) -> int:
        """Return how much memory a member has allocated."""
        return allocated.allocated_bytes(self.member(host).pid, self.state_folder(host))

    def log_ends(self) -> dict[str, list[str]]:
        """Return the last lines of every log."""
        return {log.stem: log.read_text().splitlines()[-12:] for log in sorted(self.logs.iterdir())}

    def close(self) -> None:
        """Switch all machines off, and delete them."""
        for host in self.machines.values():
            host.cut_power()
            shutil.rmtree(host.folder)


@contextmanager
def open_site(folder: Path, machines: int = 3, commit: str = "") -> Iterator[Site]:
    """Move this thread to a site's private network until the block ends.

    Args:
        folder: An empty directory outside the checkout.
        machines: How many machines are running at first.
        commit: An earlier release whose dependencies the machines can install too.
    """
    if reason := nspawn.missing():
        pytest.skip(reason)
    # The private network reaches no package index, so everything is downloaded first.
    nspawn.image()
    wheels = nspawn.download_packages((ROOT / "requirements.lock").read_text())
    if commit:
        nspawn.download_packages(run("git", "show", f"{commit}:requirements.lock", cwd=ROOT))
    with ExitStack() as stack:
        stack.enter_context(nspawn.private_network())
        site = Site(folder, wheels)
        stack.callback(site.close)
        site.add_machines(*ADDRESSES[:machines])
        yield site
