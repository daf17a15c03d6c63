"""A real OpenSSH server on loopback, with its own keys and configuration."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from coordinator_sdk.testing import free_port
from tests.deploy.installed import run
from tests.deploy.programs import program
from tests.deploy.workstation import kill_tree
from tests.shape.source import ROOT
from tests.support.waiting import block_until

UID = 12345


def _openssh() -> Path:
    return program(ROOT, "sshd/usr/sbin/sshd", "make compat-applications NAMES=sshd").parents[2]


def with_own_users(folder: Path) -> list[str]:
    """Return a launcher under which `root` and `admin` can log in, both as the current user.

    The server believes that it is unprivileged, so it needs no user or directory of the system.
    """
    users = [f"{name}:x:{UID}:{UID}::{folder}:/bin/sh\n" for name in ("root", "admin")]
    (folder / "passwd").write_text("".join(users))
    (folder / "group").write_text(f"users:x:{UID}:\n")
    return [
        "env",
        "LD_PRELOAD=libuid_wrapper.so libnss_wrapper.so",
        "UID_WRAPPER=1",
        *(f"UID_WRAPPER_INITIAL_{kind}{owner}ID={UID}" for kind in "RES" for owner in "UG"),
        f"NSS_WRAPPER_PASSWD={folder}/passwd",
        f"NSS_WRAPPER_GROUP={folder}/group",
    ]


@contextmanager
def sshd(folder: Path, launcher: list[str], *settings: str) -> Iterator[str]:
    """Run the server, and yield an `ssh` command for which every host name leads to it."""
    openssh, port, log = _openssh(), free_port(), folder / "sshd.log"
    for key in ("host", "user"):
        run(openssh / "usr/bin/ssh-keygen", "-t", "ed25519", "-N", "", "-f", key, cwd=folder)
    (folder / "known_hosts").write_text(f"* {(folder / 'host.pub').read_text()}")
    server_settings = (
        *settings,  # The first value of a setting counts.
        f"ListenAddress 127.0.0.1:{port}",
        f"HostKey {folder}/host",
        f"AuthorizedKeysFile {folder}/user.pub",
        "AuthenticationMethods publickey",
        "KexAlgorithms curve25519-sha256",
        "PidFile none",
        "StrictModes no",
    )
    client_settings = (
        "HostName 127.0.0.1",
        f"Port {port}",
        f"IdentityFile {folder}/user",
        f"UserKnownHostsFile {folder}/known_hosts",
        "IdentityAgent none",
        "BatchMode yes",
    )
    (folder / "sshd_config").write_text("\n".join(server_settings))
    (folder / "ssh_config").write_text("\n".join(client_settings))
    command = [
        *("env", f"LD_LIBRARY_PATH={openssh}/libraries", *launcher),
        *(f"{openssh}/usr/sbin/sshd", "-D", "-e", "-f", f"{folder}/sshd_config"),
    ]
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, stderr=output) as server:
        try:
            block_until("sshd", lambda: server.poll() or "listening" in log.read_text())
            assert server.poll() is None, log.read_text()
            yield f'"{openssh}/usr/bin/ssh" -F "{folder}/ssh_config"'
        finally:
            kill_tree(server.pid)
