"""Where an etcd is, who we are to it, and what is ours there."""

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
    """How a shared log on etcd is reached.

    Attributes:
        endpoints: URLs of members of the etcd.
        prefix: What all our keys begin with; it ends with a slash. Each cluster of ours has
            another one, and none begins with that of another.
        ca_file: Whose signature the members' certificates have, PEM; whom this machine trusts if
            empty.
        cert_file: Our certificate, PEM; empty for none.
        key_file: Its private key, PEM.
        user: A user of the etcd; empty for none, or if the certificate names it.
        password: That of the user.
        takes_faulty: Whether releases of etcd are used that may lose what they have confirmed.
    """

    endpoints: tuple[str, ...]
    prefix: str
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    user: str = ""
    password: str = field(default="", repr=False)
    takes_faulty: bool = False

    def problems(self) -> list[str]:
        """List everything that is wrong; each names flag, value and rule."""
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
            yield f"--etcd-prefix {self.prefix}: ASCII without blanks that ends with a slash"
        if bool(self.cert_file) != bool(self.key_file):
            yield "--etcd-cert and --etcd-key: one needs the other"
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
        """Read the files, and make of them what connections with TLS need.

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
    """Say what is wrong with a file."""
    if isinstance(error, ssl.SSLError):
        reason = str(error.reason or "").replace("_", " ").lower()
        return f"can't be used: {reason or 'it is not PEM'}"
    return str(getattr(error, "strerror", None) or error)


def _no_passphrase() -> str:
    """Keep OpenSSL from asking at the terminal."""
    raise ValueError("the key is encrypted; it must be without a passphrase")
