"""Makes self-signed certificates, which encrypt a connection and prove no identity."""

from __future__ import annotations

import datetime
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.config import ConfigError
from coordinator.net.tls.files import FOLDER_MODE, write_private
from coordinator.net.tls.issuing import CLIENT, OWN_HOSTS, SERVER, new_certificate, read_pair
from coordinator.net.tls.material import hosts_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator.net.tls.ports import TlsPort

logger: Final = logging.getLogger("coordinator.tls")

_DAYS_OF_YEAR: Final = 365


def provide(port: TlsPort, hosts: Sequence[str], years: int) -> None:
    """Create the certificate of a port, unless the existing one can be kept.

    Args:
        port: Names the files to write.
        hosts: The host names and addresses of the member.
        years: The validity of a new certificate.

    Raises:
        ConfigError: It can't be written.
    """
    wanted = list(dict.fromkeys((*OWN_HOSTS, *hosts)))
    cert, key = Path(port.cert_file), Path(port.key_file)
    if _can_be_kept(cert, key, wanted):
        return
    pair = new_certificate("coordinator", wanted, (SERVER, CLIENT), years * _DAYS_OF_YEAR)
    try:
        # Create no parents of the data directory: that would hide a mistyped path.
        for folder in (cert.parents[2], cert.parents[1], cert.parent):
            folder.mkdir(FOLDER_MODE, exist_ok=True)
        write_private(key, pair.key_pem)
        write_private(cert, pair.certificate_pem)
    except OSError as error:
        raise ConfigError([f"{port.flag('cert')}: cannot be written: {error.strerror}"]) from error
    logger.warning(
        "created a self-signed certificate for the %s port: %s. It encrypts connections, but "
        "proves no identity",
        port.name,
        cert,
    )


def _can_be_kept(cert: Path, key: Path, hosts: Sequence[str]) -> bool:
    try:
        certificate = read_pair(cert.read_bytes(), key.read_bytes()).certificate
        covered = hosts_of(certificate)
    except (OSError, ValueError):
        return False
    first, last = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    left = last - datetime.datetime.now(datetime.UTC)
    return left > (last - first) / 3 and set(covered).issuperset(hosts)
