"""Checks that a PostgreSQL's settings support Coordinator's guarantees."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

VERSION_MIN: Final = 15
"""The oldest release that the tests run on."""
QUERY: Final = """
SELECT current_setting('server_version_num')::integer / 10000 AS version,
    current_setting('fsync') AS fsync,
    current_setting('full_page_writes') AS full_page_writes,
    current_setting('default_transaction_isolation') AS isolation,
    current_setting('synchronous_commit') AS synchronous_commit,
    current_setting('synchronous_standby_names') AS synchronous_standbys,
    (SELECT count(*) FROM pg_stat_replication) AS standbys
"""


class ServerSettings(Struct, frozen=True):
    """The settings that decide how durable a commit is.

    Attributes:
        version: The major version of PostgreSQL.
        fsync: ``on`` if anything is ever synced.
        full_page_writes: ``on`` if pages torn by a crash can be repaired.
        isolation: The default isolation level.
        synchronous_commit: What a commit of this user waits for.
        synchronous_standbys: The standbys that a commit may wait for; empty for none.
        standbys: The number of connected standbys.
    """

    version: int
    fsync: str
    full_page_writes: str
    isolation: str
    synchronous_commit: str
    synchronous_standbys: str
    standbys: int


def refusals(settings: ServerSettings, *, allow_fsync_off: bool = False) -> list[str]:
    """List the reasons why the server can't keep a log; each says what to do."""
    reasons = []
    if settings.version < VERSION_MIN:
        reasons.append(f"release {settings.version} is too old: {VERSION_MIN} or newer is needed")
    if settings.fsync != "on" and not allow_fsync_off:
        reasons.append(
            "fsync is off, so acknowledged writes are lost in a crash: turn it on, or set "
            "--postgres-allow-fsync-off if the host's storage is durable by other means"
        )
    if settings.isolation not in ("read committed", "read uncommitted"):
        reasons.append(
            f"transactions are '{settings.isolation}' by default: for Coordinator's database "
            "user, run ALTER ROLE … SET default_transaction_isolation = 'read committed'"
        )
    return reasons


def warnings(settings: ServerSettings) -> list[str]:
    """List the settings that are allowed but weaken the guarantees."""
    texts = []
    if settings.full_page_writes != "on":
        texts.append("full_page_writes is off: unless the disk writes whole pages, a crash of the "
                     "machine can damage the tables")  # fmt: skip
    if settings.standbys and not settings.synchronous_standbys:
        texts.append("no standby is synchronous: a failover can lose the last acknowledged "
                     "writes. Set synchronous_standby_names to prevent this")  # fmt: skip
    if settings.synchronous_standbys and settings.synchronous_commit == "local":
        texts.append("synchronous_commit is 'local' for this user: a failover can lose the last "
                     "acknowledged writes, though there are synchronous standbys")  # fmt: skip
    return texts
