"""A folder of certificates: authorities, a server, members, clients, their renewal and revocation.

There are two authorities, one for the client port and one for members, so that a client's
certificate can never pass for a member's. The file names follow cfssl's conventions.
"""

from __future__ import annotations

import contextlib
import datetime
import re
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from coordinator.net.tls.files import FOLDER_MODE, write_private
from coordinator.net.tls.issuing import (
    CLIENT,
    OWN_HOSTS,
    SERVER,
    Pair,
    new_authority,
    new_certificate,
    read_pair,
)
from coordinator.net.tls.material import common_names_of, hosts_of
from coordinator.net.tls.revocation import id_of, read_lists, revoked_by, with_revoked

if TYPE_CHECKING:
    from pathlib import Path

AUTHORITY: Final = "ca"
PEER_AUTHORITY: Final = "peer-ca"
AUTHORITIES: Final = {AUTHORITY: "clients", PEER_AUTHORITY: "members"}
MEMBER_CERTIFICATES: Final = ("server", "peer")
REVOKED: Final = "revoked.crl"
"""The revocation lists of the client port."""
REPLACED: Final = "replaced.crt"
"""Earlier client certificates. They are valid until they expire, so revocation must find them."""
_HOST: Final = re.compile(r"(\*\.)?[A-Za-z0-9_]([A-Za-z0-9._-]*[A-Za-z0-9])?|[0-9A-Fa-f:.]+")
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@-]{0,62}")


class CannotMake(Exception):
    """A name is invalid, or a file exists already or is missing; the message says which."""


@dataclass(frozen=True, slots=True)
class CertificateRequest:
    """Which certificates to make, for which names and how long.

    Attributes:
        hosts: Host names and addresses of the members, besides localhost.
        clients: Common names of clients.
        days: The validity of certificates.
        authority_days: The validity of authorities.
    """

    hosts: Sequence[str] = ()
    clients: Sequence[str] = ("client",)
    days: int = 365
    authority_days: int = 3650

    def check(self) -> None:
        """Validate the names and lifetimes.

        Raises:
            CannotMake: One of them is invalid.
        """
        for host in self.hosts:
            if not _HOST.fullmatch(host):
                raise CannotMake(f"--host {host}: must be a host name or an IP address")
        for name in self.clients:
            if not _NAME.fullmatch(name) or name in (*AUTHORITIES, *MEMBER_CERTIFICATES):
                raise CannotMake(
                    f"--client {name}: the name is reserved or is not a valid file name"
                )
            if name.endswith("-key"):
                raise CannotMake(
                    f"--client {name}: must not end in -key, a suffix that is reserved for key "
                    "files"
                )
        if not 1 <= self.days <= self.authority_days <= 36_500:
            raise CannotMake("--days: must be from 1 to --ca-days, which must be at most 36500")


class CertificateFolder:
    """Certificates and keys in a folder.

    Attributes:
        path: The folder.
    """

    def __init__(self, path: Path) -> None:
        self.path = path

    def create(self, request: CertificateRequest, *, force: bool = False) -> list[str]:
        """Make both authorities and all certificates.

        Args:
            request: Names and lifetimes of the certificates.
            force: Whether to overwrite existing files.

        Returns:
            The names of the new certificates; each has a certificate file and a key file.

        Raises:
            CannotMake: Files exist already.
            OSError: They can't be written.
        """
        request.check()
        names = [*AUTHORITIES, *MEMBER_CERTIFICATES, *request.clients]
        self._refuse_overwrite(names, force)
        self.path.mkdir(FOLDER_MODE, parents=True, exist_ok=True)
        for name in AUTHORITIES:
            self._write(name, self._new_authority(name, request.authority_days))
        hosts = [*OWN_HOSTS, *request.hosts]
        self._issue("server", "server", hosts, (SERVER,), request.days)
        self._issue("peer", "peer", hosts, (SERVER, CLIENT), request.days)
        for name in request.clients:
            self._issue(name, name, (), (CLIENT,), request.days)
        if force or not (self.path / REVOKED).exists():
            self._write_lists([])
        return names

    def add_clients(self, request: CertificateRequest, *, force: bool = False) -> list[str]:
        """Make certificates for more clients.

        Returns:
            Their names.

        Raises:
            CannotMake: There is no authority, or files exist already.
            OSError: They can't be written.
        """
        request.check()
        self._refuse_overwrite(request.clients, force)
        for name in request.clients:
            self._issue(name, name, (), (CLIENT,), request.days)
        return list(request.clients)

    def renew(self, days: float, hosts: Sequence[str] = ()) -> list[str]:
        """Reissue all certificates with new keys and the same names, from the newest authorities.

        Args:
            days: Their validity.
            hosts: Names and addresses to add to the members' certificates.

        Returns:
            Their names.

        Raises:
            CannotMake: There are none, or a host is invalid.
            OSError: They can't be written.
        """
        CertificateRequest(hosts).check()
        names = self._leaf_names()
        if not names:
            raise CannotMake(f"{self.path}: there are no certificates to renew")
        if hosts and set(names).isdisjoint(MEMBER_CERTIFICATES):
            raise CannotMake(f"--host: {self.path} has no server or peer certificate")
        for name in names:
            old = x509.load_pem_x509_certificate(self._read(f"{name}.pem"))
            common_name = str(common_names_of(old)[0])
            purposes = old.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
            added = hosts if name in MEMBER_CERTIFICATES else ()
            self._issue(name, common_name, [*hosts_of(old), *added], list(purposes), days)
        if names != ["peer"] and not (self.path / REVOKED).exists():  # Made before 0.7.0.
            self._write_lists([])
        return names

    def revoke(self, names: Sequence[str]) -> None:
        """Revoke all certificates of some clients, and delete their files, which ends renewal.

        Raises:
            CannotMake: A client is unknown, and nothing has changed. Or an old authority, whose
                key is gone, has issued one of the certificates; all others are revoked.
            OSError: The files can't be written.
        """
        if reserved := set(names) & {*AUTHORITIES, *MEMBER_CERTIFICATES}:
            raise CannotMake(
                f"cannot revoke {min(reserved)}: it is not a client certificate; to replace a CA "
                "or a member's certificate, rotate the CAs with `coordctl certs new-ca`"
            )
        CertificateRequest(clients=names).check()
        certificates = [each for name in names for each in self._issued_to(name)]
        self._write_lists(self._lists(), certificates)
        for name in names:
            self._remember(name)
            for ending in ("-key", ""):
                (self.path / f"{name}{ending}.pem").unlink(missing_ok=True)
        revoked = revoked_by(self._lists())
        trusted = {each.subject for each in self._certificates(f"{AUTHORITY}.pem")}
        for each in certificates:
            is_revoked = id_of(each) in revoked
            if each.issuer in trusted and not is_revoked:
                raise CannotMake(
                    f"an old CA has issued a certificate to {each.subject.rfc4514_string()}. It "
                    "will not be renewed, but stays valid until you finish the rotation with "
                    f"`certs renew` and `certs drop-ca`. {REVOKED} lists only the new CA's "
                    "certificates"
                )

    def new_authorities(self, days: int) -> list[str]:
        """Create new authorities and prepend them to the old ones, which stay trusted.

        Returns:
            Their names.

        Raises:
            CannotMake: There are none yet.
            OSError: They can't be written.
        """
        for name in AUTHORITIES:
            old = self._read(f"{name}.pem")
            authority = self._new_authority(name, days)
            write_private(self.path / f"{name}-key.pem", authority.key_pem)
            write_private(self.path / f"{name}.pem", authority.certificate_pem + old)
        return list(AUTHORITIES)

    def drop_old_authorities(self) -> list[str]:
        """Trust the newest authorities alone.

        Returns:
            The names of the files from which old authorities were removed.

        Raises:
            CannotMake: There are no authorities, or an old one has issued a certificate here.
            OSError: They can't be written.
        """
        newest = {name: self._authority(name) for name in AUTHORITIES}
        issuers = {authority.certificate.subject for authority in newest.values()}
        for name in self._leaf_names():
            if x509.load_pem_x509_certificate(self._read(f"{name}.pem")).issuer not in issuers:
                raise CannotMake(f"{name}.pem was issued by an old CA: renew it first")
        old = {each.subject for each in self._certificates(f"{AUTHORITY}.pem")} - issuers
        if old:  # Their lists would expire one day, and raise an alert.
            self._write_lists([crl for crl in self._lists() if crl.issuer not in old])
        dropped = []
        for name, authority in newest.items():
            if len(x509.load_pem_x509_certificates(self._read(f"{name}.pem"))) > 1:
                write_private(self.path / f"{name}.pem", authority.certificate_pem)
                dropped.append(name)
        return dropped

    def _certificates(self, file: str) -> list[x509.Certificate]:
        exists = (self.path / file).exists()
        return x509.load_pem_x509_certificates(self._read(file)) if exists else []

    def _issued_to(self, name: str) -> list[x509.Certificate]:
        """Return the current and the earlier certificates of a client."""
        found = self._certificates(f"{name}.pem")[:1]
        common_names = common_names_of(found[0]) if found else [name]
        found += [
            old for old in self._certificates(REPLACED) if common_names_of(old) == common_names
        ]
        if not found:
            raise CannotMake(f"{self.path}: there is no certificate for the client {name}")
        return found

    def _remember(self, name: str) -> None:
        """Keep a client's certificate before its file is replaced, and forget expired ones."""
        now = datetime.datetime.now(datetime.UTC)
        kept = [each for each in self._certificates(REPLACED) if each.not_valid_after_utc > now]
        with contextlib.suppress(ValueError):  # --force also overwrites a damaged file.
            kept += self._certificates(f"{name}.pem")[:1]
        if kept:
            content = b"".join(each.public_bytes(Encoding.PEM) for each in kept)
            write_private(self.path / REPLACED, content)

    def _lists(self) -> list[x509.CertificateRevocationList]:
        return read_lists(self._read(REVOKED)) if (self.path / REVOKED).exists() else []

    def _write_lists(
        self,
        lists: Sequence[x509.CertificateRevocationList],
        added: Sequence[x509.Certificate] = (),
    ) -> None:
        lists = with_revoked(lists, self._authority(AUTHORITY), added)
        write_private(
            self.path / REVOKED, b"".join(crl.public_bytes(Encoding.PEM) for crl in lists)
        )

    def _leaf_names(self) -> list[str]:
        """List the certificates in the folder that are not authorities."""
        names = (path.name.removesuffix("-key.pem") for path in self.path.glob("*-key.pem"))
        return sorted(name for name in names if name not in AUTHORITIES)

    def _refuse_overwrite(self, names: Sequence[str], force: bool) -> None:
        files = [f"{name}{ending}.pem" for name in names for ending in ("", "-key")]
        existing = [file for file in files if (self.path / file).exists()]
        if existing and not force:
            raise CannotMake(
                f"{self.path}: {', '.join(existing)} would be overwritten; use --force to allow "
                "this"
            )

    def _new_authority(self, name: str, days: int) -> Pair:
        # The name is unique, so that a certificate's issuer identifies its authority.
        today = datetime.datetime.now(datetime.UTC)
        return new_authority(
            f"coordinator {AUTHORITIES[name]} {today:%Y-%m-%d} {secrets.token_hex(3)}", days
        )

    def _authority(self, name: str) -> Pair:
        try:
            return read_pair(self._read(f"{name}.pem"), self._read(f"{name}-key.pem"))
        except ValueError as error:
            raise CannotMake(f"{self.path / name}.pem: {error}") from error

    def _issue(
        self,
        file: str,
        name: str,
        hosts: Sequence[str],
        purposes: Sequence[x509.ObjectIdentifier],
        days: float,
    ) -> None:
        authority = self._authority(PEER_AUTHORITY if file == "peer" else AUTHORITY)
        if file not in MEMBER_CERTIFICATES:
            self._remember(file)
        self._write(file, new_certificate(name, hosts, purposes, days, authority))

    def _write(self, name: str, pair: Pair) -> None:
        write_private(self.path / f"{name}-key.pem", pair.key_pem)
        write_private(self.path / f"{name}.pem", pair.certificate_pem)

    def _read(self, file: str) -> bytes:
        try:
            return (self.path / file).read_bytes()
        except FileNotFoundError:
            raise CannotMake(f"{self.path / file}: no such file") from None
