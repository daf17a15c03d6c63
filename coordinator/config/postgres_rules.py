"""Parses and validates a PostgreSQL connection URL in libpq's syntax, or in SQLAlchemy's.

In SQLAlchemy's URLs and in ``options``, ``+`` means a space; elsewhere it is literal. The
parameters ``host``, ``port``, ``user``, ``password`` and ``dbname`` override the rest of the URL.
Parameters that only configure a client's connection pool are ignored.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import quote, unquote, unquote_plus, urlencode, urlsplit

RULE: Final = "expected postgresql://USER@HOST:PORT/DATABASE, with optional libpq parameters"

_HOST_LIST: Final = re.compile(r"[^/?#]*//(?:[^/?#]*@)?([^/?#]*)")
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
        *("keepalives", "keepalives_idle", "keepalives_interval"),
        *("keepalives_count", "tcp_user_timeout", "client_encoding", "fallback_application_name"),
        *("load_balance_hosts", "sslsni", "sslcompression"),
        *("pgbouncer", "connection_limit", "pool_timeout", "supa", "prepared_statement_cache_size"),
    )
)
"""Parameters that are accepted and ignored, because a replica handles the matter itself.

Silent servers, for example, time out sooner here, and a connection pooler is detected.
"""
_SUPPORTED_VALUES: Final = {
    "channel_binding": ("disable", "prefer"),
    "gssencmode": ("disable", "prefer"),
    "target_session_attrs": ("any", "primary", "read-write"),
    "sslmode": ("disable", "allow", "prefer", "require", "verify-ca", "verify-full"),
}
"""Parameters of which only some values are supported."""
_ADVICE: Final = {
    "channel_binding": "remove it, and authenticate the server with "
    "sslmode=verify-full&sslrootcert=system",
    "gssencmode": "remove it, and encrypt with sslmode=verify-full",
    "target_session_attrs": "remove it, as the primary is always used",
    "sslmode": "choose one of them",
    "schema": "remove it, and use --postgres-schema",
}
"""What to do about an unsupported parameter or value, if there is more to say than to remove it."""
_VARIABLES: Final = {
    "user": "PGUSER",
    "dbname": "PGDATABASE",
    "password": "PGPASSWORD",
    "passfile": "PGPASSFILE",
    "options": "PGOPTIONS",
    "target_session_attrs": "PGTARGETSESSIONATTRS",
    "connect_timeout": "PGCONNECT_TIMEOUT",
    "channel_binding": "PGCHANNELBINDING",
    "gssencmode": "PGGSSENCMODE",
    "sslcert": "PGSSLCERT",
    "sslkey": "PGSSLKEY",
    "sslrootcert": "PGSSLROOTCERT",
    "sslcrl": "PGSSLCRL",
    "ssl_min_protocol_version": "PGSSLMINPROTOCOLVERSION",
    "ssl_max_protocol_version": "PGSSLMAXPROTOCOLVERSION",
}
"""The environment variables of libpq that the driver ignores, or that are needed beside it."""


@dataclass(frozen=True, slots=True)
class PostgresAddress:
    """A parsed PostgreSQL connection URL.

    Attributes:
        url: User, password, database and parameters, for the driver; without hosts.
        hosts: The servers, one of which is the primary: names, addresses or directories of
            sockets, each with its port. An empty host or a None port is taken from the environment.
        trusts_system: Whether the server's certificate is verified with the system's CAs.
        connect_seconds: The timeout for connecting to one server; 0 if none is given.
        parameters: All parameters by libpq's names, with the defaults of the environment.
    """

    url: str = field(repr=False)
    hosts: tuple[tuple[str, int | None], ...]
    trusts_system: bool
    connect_seconds: int
    parameters: Mapping[str, str] = field(repr=False)


def parse_postgres_url(url: str, environment: Mapping[str, str] | None = None) -> PostgresAddress:
    """Parse a PostgreSQL connection URL.

    Args:
        url: The URL.
        environment: Its ``PG*`` variables supply what the URL omits.

    Raises:
        ValueError: It is invalid. The message does not quote it, as it may hold a password.
    """
    # Recent versions of urlsplit reject a list of hosts with an IPv6 address, so it never sees one.
    host_list = ""
    if match := _HOST_LIST.match(url):
        host_list, url = match[1].strip(), url[: match.start(1)] + url[match.end(1) :]
    try:
        parts = urlsplit(url)
    except ValueError:
        raise ValueError(
            f"{RULE}; in a user name or password, encode [ as %5B and ] as %5D"
        ) from None
    scheme, _, driver = parts.scheme.partition("+")
    if scheme == "jdbc":
        raise ValueError(f"{RULE}; remove the leading jdbc:")
    if scheme not in ("postgresql", "postgres"):
        raise ValueError(RULE)
    if parts.fragment:
        raise ValueError(
            f"{RULE}; in a user name or password, encode # as %23, / as %2F and ? as %3F"
        )
    parameters = _parameters(parts.query, is_from_sqlalchemy=bool(driver))
    credentials = parts.netloc.removesuffix("@")
    hosts = _overridden_hosts(host_list, parameters.pop("host", None), parameters.pop("port", None))
    for name, value in parameters.items():
        _check(name, value, name)
    user, colon, password = map(unquote, credentials.partition(":"))
    # In libpq a parameter overrides the rest of the URL; in the driver it is the other way round.
    user = "" if "user" in parameters else user
    colon, password = ("", "") if "password" in parameters else (colon, password)
    path = "" if "dbname" in parameters else parts.path
    in_path = {"user": user, "password": password, "dbname": unquote(path[1:])}
    resolved = parameters | {name: value for name, value in in_path.items() if value}
    for name, variable in _VARIABLES.items():
        if name not in resolved and environment and (value := environment.get(variable, "")):
            _check(name, value, f"the environment variable {variable}")
            resolved[name] = value
    if "options" in resolved:
        parameters["options"] = resolved["options"]  # The driver does not read PGOPTIONS.
    if environment and environment.get("PGREQUIRESSL", "").startswith("1"):
        if "sslmode" not in parameters and not environment.get("PGSSLMODE"):
            raise ValueError(
                "the environment variable PGREQUIRESSL is not supported; set PGSSLMODE=require "
                "instead"
            )
    trusts_system = resolved.get("sslrootcert") == "system"
    if trusts_system:
        parameters.pop("sslrootcert", None)
    netloc = quote(user, safe="") + colon + quote(password, safe="")
    query = urlencode(
        {name: text for name, text in parameters.items() if name in _PASSED_TO_DRIVER}
    )
    return PostgresAddress(
        f"postgresql://{netloc}@{path}{'?' if query else ''}{query}",
        hosts,
        trusts_system,
        max(0, int(resolved.get("connect_timeout") or 0)),
        resolved,
    )


def _parameters(query: str, *, is_from_sqlalchemy: bool) -> dict[str, str]:
    """Decode the query of a URL into parameters with libpq's names."""
    parameters: dict[str, str] = {}
    for pair in filter(None, query.split("&")):
        name, equals, text = pair.partition("=")
        if not equals:
            raise ValueError(f"{RULE}; in a user name or password, encode ? as %3F and & as %26")
        # For libpq a plus sign is itself. SQLAlchemy writes one for a space, and so do the tools
        # that build `options`.
        value = unquote_plus(text) if is_from_sqlalchemy or name == "options" else unquote(text)
        name = unquote(name)
        if name == "ssl":  # The spelling of asyncpg and JDBC.
            name, value = (
                "sslmode",
                {"true": "require", "false": "disable"}.get(value.lower(), value),
            )
        if name == "host" and name in parameters:  # SQLAlchemy repeats it for several hosts.
            value = f"{parameters[name]},{value}"
        parameters[name] = value
    return parameters


def _overridden_hosts(
    host_list: str, host: str | None, port: str | None
) -> tuple[tuple[str, int | None], ...]:
    """Read the hosts of a URL; the parameters ``host`` and ``port`` replace names and ports."""
    listed = _hosts(host_list, "")
    if host is None and port is None:
        return listed
    if host is None:
        host = ",".join(quote(name, safe="") for name, _ in listed)
    if port is None:
        port = ",".join(str(number or "") for _, number in listed)
    return _hosts(host, port)


def _hosts(hosts: str, ports: str) -> tuple[tuple[str, int | None], ...]:
    """Read lists of hosts and ports, separated by commas."""
    default_ports = ports.split(",")
    pairs: list[tuple[str, int | None]] = []
    names = hosts.split(",")
    if len(default_ports) not in (1, len(names)):
        raise ValueError("port: specify one port for all hosts, or one for each host")
    for number, text in enumerate(names):
        match = re.fullmatch(r"(?:\[([^\[\]]+)\]|([^:\[\]]*))(?::([0-9]{0,5}))?", text)
        if match is None:
            raise ValueError(f"{RULE}; put an IPv6 address in brackets")
        port = match[3] or default_ports[number % len(default_ports)]
        if port and not (port.isdigit() and 0 < int(port) < 65_536):
            raise ValueError("port: must be a number from 1 to 65535")
        pairs.append((unquote(match[1] or match[2]), int(port) if port else None))
    return tuple(pairs)


def _check(name: str, value: str, source: str) -> None:
    """Raise `ValueError` for an unsupported parameter; the message begins with ``source``."""
    advice = _ADVICE.get(name, "remove it")
    if name == "connect_timeout":
        if not re.fullmatch(r"\s*([+-]?[0-9]{1,9})?\s*", value) or value.isspace():
            raise ValueError(f"{source}: must be a whole number of seconds")
    elif name in _SUPPORTED_VALUES:
        if value and value.replace("_", "-") not in _SUPPORTED_VALUES[name]:
            supported = " or ".join(_SUPPORTED_VALUES[name])
            raise ValueError(f"{source}: only {supported} is supported; {advice}")
    elif name not in _PASSED_TO_DRIVER | _IGNORED:
        raise ValueError(f"{source}: unsupported parameter; {advice}")


def problems(url: str, schema: str, environment: Mapping[str, str] | None = None) -> list[str]:
    """Return the problems of ``--postgres-url`` and ``--postgres-schema``."""
    complaints = []
    if not url:
        return [f"--postgres-url: is required; {RULE}"]
    try:
        parse_postgres_url(url, environment)
    except ValueError as error:
        # The URL is not quoted: it may hold a password.
        complaints.append(f"--postgres-url: {error}")
    if not re.fullmatch(r"(?!pg_)[A-Za-z_][A-Za-z0-9_-]{0,62}", schema):
        complaints.append(
            f"--postgres-schema {schema}: must be 1 to 63 letters, digits, underscores or dashes, "
            "and must not begin with a digit or pg_"
        )
    return complaints
