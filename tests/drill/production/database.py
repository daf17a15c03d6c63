"""A PostgreSQL server on the workstation, for a soak of replicas."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.deploy.nspawn import WORKSTATION_ADDRESS
from tests.drill.production.machines import Site
from tools.postgres import MISSING, LocalPostgres, installed

RAFT_SETTINGS = ("initial-cluster", "listen-peer-urls", "peer-", "snapshot-count")


@contextmanager
def postgres_engine(site: Site) -> Iterator[None]:
    """Run the server during a block, and change the site's settings to use it."""
    releases = installed()
    assert releases, MISSING
    site.folder.chmod(0o711)  # The server runs as another user.
    server = LocalPostgres(site.folder / "postgres", releases[-1])
    server.make()
    with (server.data / "pg_hba.conf").open("a") as rules:
        rules.write("host all all samenet scram-sha-256\n")
    server.start(f"listen_addresses={WORKSTATION_ADDRESS}")
    url = server.url.replace("127.0.0.1", WORKSTATION_ADDRESS)
    site.edit_settings({"engine": "postgres", "postgres-url": url}, without=RAFT_SETTINGS)
    try:
        yield
    finally:
        server.stop()
