"""The settings of a shared log in etcd: endpoints, credentials and key prefix."""

from __future__ import annotations

import re
import ssl
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from coordinator.config import parse_url
from coordinator_sdk.trust import dialling_context, readable_pem

if TYPE_CHECKING:
    from collections.abc import Iterator

_PREFIX = re.compile(r"[!-~]+/")


@dataclass(frozen=True, slots=True)
class EtcdSettings:
    """How to reach a shared log in etcd.

    Attributes:
        endpoints: Client URLs of etcd's members.
        prefix: The prefix of all keys of the log, ending with a slash. Each Coordinator cluster
            needs its own, and none may begin with another's.
        ca_file: The CA of the members' certificates, PEM; empty for the system's CAs.
        cert_file: The client certificate, PEM; empty for none.
        key_file: Its private key, PEM.
        user: The etcd user; empty for none, or if the certificate names it.
        password: The user's password.
        takes_faulty: Whether to accept releases of etcd that may lose acknowledged writes.
        password_file: A file that is read again for each login; empty if the password is fixed.
    """

    endpoints: tuple[str, ...]
    prefix: str
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    takes_faulty: bool = False
    password_file: str = ""

    def problems(self) -> list[str]:
        """List all invalid settings; each message names the flag, its value and the rule."""
        return list(self._problems())

    def _problems(self) -> Iterator[str]:
        if not self.endpoints:
            yield "--etcd-endpoints: at least one URL is needed"
        for url in self.endpoints:
            try:
                is_plain = parse_url(url).scheme == "http"
            except ValueError as error:
                yield f"--etcd-endpoints {url}: {error}"
                continue
            if is_plain and (self.ca_file or self.cert_file):
                yield f"--etcd-endpoints {url}: https is needed with --etcd-cacert or --etcd-cert"
        if not _PREFIX.fullmatch(self.prefix):
            yield f"--etcd-prefix {self.prefix}: must be ASCII without spaces, ending with a slash"
        if bool(self.cert_file) != bool(self.key_file):
            yield "--etcd-cert and --etcd-key must be set together"
        if self.user and not self.password:
            yield f"--etcd-user {self.user}: needs a password in COORDINATOR_ETCD_PASSWORD"
        if self.password and not self.user:
            yield "COORDINATOR_ETCD_PASSWORD: needs --etcd-user"
        for flag, path in (
            ("cacert", self.ca_file),
            ("cert", self.cert_file),
            ("key", self.key_file),
        ):
            if path and not Path(path).is_file():
                yield f"--etcd-{flag} {path}: no such file"

    def context(self) -> ssl.SSLContext:
        """Load the certificate files into a TLS context.

        Raises:
            OSError: One of them can't be used; the message names its flag.
        """
        try:
            context = dialling_context(self.ca_file or None)
        except OSError as error:
            raise OSError(f"--etcd-cacert {self.ca_file}: {_describe(error)}") from error
        context.set_alpn_protocols(["h2"])
        if self.cert_file:
            try:
                with readable_pem(self.cert_file) as cert, readable_pem(self.key_file) as key:
                    context.load_cert_chain(cert, key, _no_passphrase)
            except (OSError, ValueError) as error:
                files = f"--etcd-cert {self.cert_file}, --etcd-key {self.key_file}"
                raise OSError(f"{files}: {_describe(error)}") from error
        return context


def _describe(error: Exception) -> str:
    """Describe what is wrong with a file."""
    if isinstance(error, ssl.SSLError):
        reason = str(error.reason or "").replace("_", " ").lower()
        return f"cannot be used: {reason or 'it is not PEM'}"
    return str(getattr(error, "strerror", None) or error)


def _no_passphrase() -> str:
    """Keep OpenSSL from prompting for a passphrase."""
    raise ValueError("the key is encrypted; remove its passphrase")
