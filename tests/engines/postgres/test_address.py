"""PostgreSQL addresses in libpq's syntax."""

from __future__ import annotations

import ssl

import pytest

from coordinator.config.postgres_rules import parse_postgres_url, problems
from coordinator.engines.postgres.certificates import system_context


@pytest.mark.parametrize(
    ("url", "driver_url", "hosts"),
    [
        ("postgresql://db.example/shop", "postgresql://@/shop", [("db.example", None)]),
        ("postgres://me@db:5433", "postgresql://me@", [("db", 5433)]),
        (
            "postgresql://me:a%40b@a:1,[::1]:2,c:3/shop?sslmode=verify-full",
            "postgresql://me:a%40b@/shop?sslmode=verify-full",
            [("a", 1), ("::1", 2), ("c", 3)],
        ),
        (
            "postgresql:///shop?host=/run/postgresql",
            "postgresql://@/shop",
            [("/run/postgresql", None)],
        ),
        (
            "postgresql://%2Frun%2Fpostgresql/shop",
            "postgresql://@/shop",
            [("/run/postgresql", None)],
        ),
        ("postgresql://a:1,[::1]:2,c?port=3", "postgresql://@", [("a", 3), ("::1", 3), ("c", 3)]),
        ("postgresql://a:1?host=b", "postgresql://@", [("b", 1)]),
        (
            "postgresql://me:old@db/shop?user=you&password=new&dbname=other",
            "postgresql://@?user=you&password=new&dbname=other",
            [("db", None)],
        ),
        ("postgresql+psycopg://db/shop", "postgresql://@/shop", [("db", None)]),
        (
            "postgresql+asyncpg:///shop?host=a:1&host=b:2&ssl=require&password=a+b",
            "postgresql://@/shop?sslmode=require&password=a+b",
            [("a", 1), ("b", 2)],
        ),
        ("postgres://db?pgbouncer=true&connection_limit=1", "postgresql://@", [("db", None)]),
        (
            "postgres://db?password=a+b&options=-c+a%3Db",
            "postgresql://@?password=a%2Bb&options=-c+a%3Db",
            [("db", None)],
        ),
        ("postgresql://?service=shop", "postgresql://@?service=shop", [("", None)]),
        ("postgresql://me:a@b@db/shop", "postgresql://me:a%40b@/shop", [("db", None)]),
        (
            "postgresql://db/shop?connect_timeout=3&target_session_attrs=read-write",
            "postgresql://@/shop",
            [("db", None)],
        ),
    ],
)
def test_libpq_addresses_are_parsed(
    url: str, driver_url: str, hosts: list[tuple[str, int | None]]
) -> None:
    """Hosts, ports, sockets, services and parameters are found where libpq finds them."""
    address = parse_postgres_url(url)
    assert (address.url, list(address.hosts)) == (driver_url, hosts)


def test_the_environment_supplies_what_the_url_omits() -> None:
    """libpq's variables count like parameters, including unsupported values; the URL overrides."""
    environment = {"PGCONNECT_TIMEOUT": "7", "PGCHANNELBINDING": "require"}
    (problem,) = problems("postgresql://db/shop", "coordinator", environment)
    assert "PGCHANNELBINDING: only disable or prefer" in problem
    url = "postgresql://db/shop?channel_binding=prefer"
    assert parse_postgres_url(url, environment).connect_seconds == 7
    assert parse_postgres_url(f"{url}&connect_timeout=3", environment).connect_seconds == 3


def test_variables_are_honoured_or_refused() -> None:
    """Variables that the driver would ignore or misread have their effect, or stop the start."""
    url = "postgresql://db/shop"
    assert parse_postgres_url(url, {"PGOPTIONS": "-c a=b"}).url.endswith("?options=-c+a%3Db")
    (problem,) = problems(url, "coordinator", {"PGTARGETSESSIONATTRS": "standby"})
    assert "PGTARGETSESSIONATTRS: only any" in problem
    (problem,) = problems(url, "coordinator", {"PGREQUIRESSL": "1"})
    assert "set PGSSLMODE=require" in problem
    assert not problems(f"{url}?sslmode=require", "coordinator", {"PGREQUIRESSL": "1"})


def test_the_system_authorities_are_not_verified_strictly(monkeypatch: pytest.MonkeyPatch) -> None:
    """Python 3.13 would refuse a private CA without a key usage extension, which libpq accepts."""
    strict = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    strict.verify_flags |= ssl.VERIFY_X509_STRICT
    monkeypatch.setattr(ssl, "create_default_context", lambda: strict)
    assert not system_context({}).verify_flags & ssl.VERIFY_X509_STRICT


def test_sslrootcert_system_uses_the_system_authorities() -> None:
    """`sslrootcert=system` is not treated as a file name."""
    address = parse_postgres_url("postgresql://db/shop?sslmode=verify-full&sslrootcert=system")
    assert address.trusts_system
    assert "sslrootcert" not in address.url


@pytest.mark.parametrize(
    ("url", "rule"),
    [
        ("", "expected postgresql://USER@HOST"),
        ("host=db dbname=shop", "expected postgresql://USER@HOST"),
        ("mysql://db/shop", "expected postgresql://USER@HOST"),
        ("jdbc:postgresql://db/shop", "remove the leading jdbc:"),
        ("postgresql://db/shop?schema=public", "remove it, and use --postgres-schema"),
        ("postgresql://db/shop?channel_binding=require", "remove it, and authenticate the server"),
        ("postgresql://db/shop?sslmode=no-verify", "require or verify-ca or verify-full"),
        ("postgresql://db/shop?connect_timeout=soon", "connect_timeout: must be a whole number"),
        ("postgresql://me:sec#ret@db/shop", "encode # as %23"),
        ("postgresql://me:sec[r]ret@db/shop", "encode [ as %5B"),
        ("postgresql://db:x/shop", "expected postgresql://USER@HOST"),
        ("postgresql://db:70000/shop", "port: must be a number from 1 to 65535"),
        (
            "postgresql://a,b/shop?port=1,2,3",
            "port: specify one port for all hosts, or one for each",
        ),
        ("postgresql://db/shop?channel_binding=require", "channel_binding: only disable or prefer"),
        ("postgresql://db/shop?target_session_attrs=standby", "target_session_attrs: only any"),
        ("postgresql://db/shop?sslmod=require", "sslmod: unsupported parameter; remove it"),
    ],
)
def test_address_errors_do_not_reveal_the_password(url: str, rule: str) -> None:
    """Each error names the violated rule, and repeats nothing that may be a password."""
    (problem,) = problems(url, "coordinator")
    assert problem.startswith("--postgres-url: ")
    assert rule in problem
    assert "ret" not in problem.replace("written", "")


@pytest.mark.parametrize("schema", ["", "1st", "pg_mine", "a b", 'a"b', "x" * 64])
def test_a_schema_has_a_plain_name(schema: str) -> None:
    """Schema names that would need quoting are refused, and so are those that PostgreSQL
    reserves."""
    (problem,) = problems("postgresql://db/shop", schema)
    assert problem.startswith(f"--postgres-schema {schema}: ")
