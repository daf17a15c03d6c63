"""Parses and validates a PostgreSQL connection URL in libpq's syntax."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import parse_qsl, quote, unquote, urlencode, urlsplit

RULE: Final = "written as postgresql://USER@HOST:PORT/DATABASE, with libpq's parameters"

_PASSED_TO_DRIVER: Final = frozenset(
    (
        *("user", "password", "dbname", "passfile", "service", "application_name", "options"),
        *("sslmode", "sslcert", "sslkey", "sslrootcert", "sslcrl", "sslpassword"),
        *("sslnegotiation", "ssl_min_protocol_version", "ssl_max_protocol_version"),
        *("krbsrvname", "gsslib"),
    )
)
_IGNORED: Final = frozenset(
    (
        *("connect_timeout", "keepalives", "keepalives_idle", "keepalives_interval"),
        *("keepalives_count", "tcp_user_timeout", "client_encoding", "fallback_application_name"),
        *("load_balance_hosts", "sslsni", "sslcompression"),
    )
)
"""Parameters that are accepted and ignored; silent servers, for example, time out sooner here."""
_SUPPORTED_VALUES: Final = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "target_session_attrs": ("any", "primary", "read-write"),
}
"""Parameters of which only some values are supported."""


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A parsed PostgreSQL connection URL.

    Attributes:
        url: User, password, database and parameters, for the driver; without hosts.
        hosts: The servers, one of which is the primary: names, addresses or directories of
            sockets, each with its port. An empty host or a None port is taken from the environment.
        trusts_system: Whether the server's certificate is verified with the system's CAs.
    """

    url: str
    hosts: tuple[tuple[str, int | None], ...]
    trusts_system: bool = False


def parse_postgres_url(url: str) -> PostgresAddress:
    """Parse a PostgreSQL connection URL.

    Raises:
        ValueError: It is invalid. The message does not quote it, as it may hold a password.
    """
    try:
        parts = urlsplit(url)
        pairs = parse_qsl(parts.query, keep_blank_values=True, strict_parsing=bool(parts.query))
    except ValueError:
        raise ValueError(RULE) from None
    parameters = dict(pairs)
    if parts.scheme not in ("postgresql", "postgres") or parts.fragment:
        raise ValueError(f"{RULE}; in a user or password, # is written %23, / is %2F, ? is %3F")
    credentials, _, host_list = parts.netloc.rpartition("@")
    hosts = _hosts(host_list or parameters.pop("host", ""), parameters.pop("port", ""))
    trusts_system = parameters.get("sslrootcert") == "system"
    if trusts_system:
        del parameters["sslrootcert"]
    user, colon, password = credentials.partition(":")
    netloc = quote(unquote(user), safe="") + colon + quote(unquote(password), safe="")
    query = urlencode(_driver_parameters(parameters))
    return PostgresAddress(
        f"postgresql://{netloc}@{parts.path}{'?' if query else ''}{query}", hosts, trusts_system
    )


def _hosts(hosts: str, ports: str) -> tuple[tuple[str, int | None], ...]:
    """Read lists of hosts and ports, separated by commas."""
    default_ports = ports.split(",")
    pairs: list[tuple[str, int | None]] = []
    names = hosts.split(",")
    if len(default_ports) not in (1, len(names)):
        raise ValueError("port: one for all hosts, or one for each")
    for number, text in enumerate(names):
        match = re.fullmatch(r"(?:\[([^\[\]]+)\]|([^:\[\]]*))(?::([0-9]{0,5}))?", text)
        if match is None:
            raise ValueError(f"{RULE}; put an IPv6 address in brackets")
        port = match[3] or default_ports[number % len(default_ports)]
        if port and not (port.isdigit() and 0 < int(port) < 65_536):
            raise ValueError("port: a number from 1 to 65535")
        pairs.append((unquote(match[1] or match[2]), int(port) if port else None))
    return tuple(pairs)


def _driver_parameters(parameters: dict[str, str]) -> dict[str, str]:
    """Return the parameters for the driver; raise `ValueError` for unsupported ones."""
    for name, value in parameters.items():
        if name in _SUPPORTED_VALUES and value not in _SUPPORTED_VALUES[name]:
            raise ValueError(f"{name}: only {' or '.join(_SUPPORTED_VALUES[name])} is supported")
        if name not in _PASSED_TO_DRIVER | _IGNORED | _SUPPORTED_VALUES.keys():
            raise ValueError(f"{name}: unsupported parameter")
    return {name: value for name, value in parameters.items() if name in _PASSED_TO_DRIVER}


def problems(url: str, schema: str) -> list[str]:
    """Return the problems of ``--postgres-url`` and ``--postgres-schema``."""
    complaints = []
    if not url:
        return [f"--postgres-url: is needed, {RULE}"]
    try:
        parse_postgres_url(url)
    except ValueError as error:
        # The URL is not quoted: it may hold a password.
        complaints.append(f"--postgres-url: {error}")
    if not re.fullmatch(r"(?!pg_)[A-Za-z_][A-Za-z0-9_-]{0,62}", schema):
        complaints.append(
            f"--postgres-schema {schema}: 1 to 63 letters, digits, underscores and dashes; it "
            "begins with neither a digit nor pg_"
        )
    return complaints
