"""The SQL of a log in PostgreSQL: tables, functions and statements.

The functions make each change a single call. It needs one round trip, and a replica that dies or is
cut off never leaves an open transaction that blocks the others.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, fields
from typing import Final

from coordinator.engines.postgres.server import DURABLY, START_TIME
from coordinator.engines.shared.core.ports import WINDOW
from coordinator.wire.limits import BATCH_BYTES_MAX

LAYOUT: Final = 1
"""Version of the tables and functions. Only extend them: two releases share them in an upgrade."""
TABLES: Final = ("cluster", "log", "snapshots")
RELATIONS: Final = """
SELECT array_agg(relname::text ORDER BY relname) AS names, bool_or(relname = 'cluster' AND EXISTS (
    SELECT FROM pg_attribute WHERE attrelid = pg_class.oid AND attname = 'snapshot_place'
)) AS has_layout
FROM pg_class JOIN pg_namespace ON pg_namespace.oid = relnamespace
WHERE nspname = $1 AND relname = ANY($2::text[])
"""
"""Which of some names are taken in a schema, and whether ``cluster`` is the table of a log."""
READ_BYTES: Final = 4 * BATCH_BYTES_MAX
READ_BYTES_MIN: Final = 64 << 10
READ_ROWS: Final = 1000
TRIM_ROWS: Final = 2000

_SAME: Final = r"""
    (id = \1 AND (\2 <= trimmed OR EXISTS (
        SELECT FROM $schema.log WHERE position = \2 AND name = \3
    )))
"""
"""Whether the log belongs to a cluster, and has the named batch at a position or has trimmed it.

If not, the database was restored to an earlier state, or a standby that lacked the last changes has
taken over.
"""

_WARNINGS: Final = "set_config('client_min_messages', 'warning', true)"
"""Makes PostgreSQL report a cancelled wait for its standbys, whatever the user's settings say."""
_CONFIRM: Final = rf"""
    (SELECT CASE WHEN (\1) AND current_setting('synchronous_standby_names') <> ''
        AND NOT pg_is_in_recovery()
    THEN concat({DURABLY}, {_WARNINGS}, pg_logical_emit_message(true, 'coordinator', '')) END)
"""
"""If a condition holds, makes a query wait until the synchronous standbys have all that it sees.

A commit becomes visible without them when its wait is cancelled, its session is terminated, or the
server restarts. So the query commits an empty change, which follows all visible commits in the WAL.
It does so in its own transaction, because a second statement might reach another server.
"""
TIMELINE: Final = """
    CASE WHEN NOT pg_is_in_recovery()
    THEN ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END
"""
"""The server's timeline, with which the name of a WAL file begins. A promotion changes it."""
TIMELINE_MAX: Final = 1 << 32
"""Above this, a number is the server's start time, which stands in for a timeline on some hosts."""

_CREATE: Final = """
CREATE TABLE $schema.cluster (
    id bigint PRIMARY KEY,
    layout integer NOT NULL,
    trimmed bigint NOT NULL DEFAULT 0,
    snapshot text,
    snapshot_place bytea
);
COMMENT ON TABLE $schema.cluster IS
    'One row, locked by every append. trimmed: the last position removed from the log';

CREATE TABLE $schema.log (
    position bigint PRIMARY KEY,
    name text NOT NULL UNIQUE,
    seen bigint NOT NULL,
    data bytea NOT NULL
);
ALTER TABLE $schema.log ALTER data SET STORAGE EXTERNAL;
COMMENT ON TABLE $schema.log IS 'The commands of Coordinator, in batches';

CREATE TABLE $schema.snapshots (
    name text,
    number integer,
    data bytea NOT NULL,
    former text,
    PRIMARY KEY (name, number)
);
COMMENT ON TABLE $schema.snapshots IS
    'Pieces of snapshots. cluster.snapshot names the current one; former: its value at the write';

CREATE FUNCTION $schema.append_batch(
    cluster_id bigint, last_position bigint, last_name text,
    batch_name text, batch_seen bigint, batch_data bytea, end_max bigint,
    OUT is_same boolean, OUT is_new boolean, OUT log_end bigint
) LANGUAGE plpgsql AS $body$
BEGIN
    PERFORM $durably, set_config('lock_timeout', '2s', true);
    -- Writers take turns here until they have committed. The row is locked, not updated: a counter
    -- would leave a dead row version per batch, which VACUUM cannot remove during a dump.
    SELECT $same(cluster_id, last_position, last_name) INTO is_same
        FROM $schema.cluster FOR UPDATE;
    is_same := coalesce(is_same, false);
    SELECT coalesce(max(position), 0) INTO log_end FROM $schema.log;
    is_new := is_same AND log_end >= batch_seen AND log_end < end_max
        AND NOT EXISTS (SELECT FROM $schema.log WHERE name = batch_name);
    IF is_new THEN
        log_end := log_end + 1;
        INSERT INTO $schema.log VALUES (log_end, batch_name, batch_seen, batch_data);
    END IF;
END
$body$;

CREATE FUNCTION $schema.trim_log(
    trim_until bigint, rows_kept integer, rows_max integer, OUT is_done boolean
) LANGUAGE plpgsql AS $body$
DECLARE
    trim_end bigint;
    rows_until bigint;
BEGIN
    SELECT least(trim_until, coalesce((SELECT max(position) FROM $schema.log), 0) - rows_kept),
        trimmed + rows_max INTO trim_end, rows_until FROM $schema.cluster;
    rows_until := least(rows_until, trim_end);
    DELETE FROM $schema.log WHERE position <= rows_until;
    UPDATE $schema.cluster SET trimmed = rows_until WHERE trimmed < rows_until;
    is_done := rows_until = trim_end;
END
$body$;

CREATE FUNCTION $schema.publish_snapshot(
    new_name text, new_place bytea, new_pieces integer, former_name text, OUT is_new boolean
) LANGUAGE plpgsql AS $body$
BEGIN
    PERFORM $durably;
    is_new := EXISTS (SELECT FROM $schema.cluster WHERE snapshot = new_name);
    IF is_new THEN
        RETURN;  -- An earlier try was successful.
    END IF;
    -- Delete first: it takes long, and appends block once the cluster row is updated.
    DELETE FROM $schema.snapshots WHERE name = former_name;
    UPDATE $schema.cluster SET snapshot = new_name, snapshot_place = new_place
        WHERE snapshot IS NOT DISTINCT FROM former_name;
    is_new := FOUND
        AND new_pieces = (SELECT count(*) FROM $schema.snapshots WHERE name = new_name);
    IF NOT is_new THEN
        RAISE EXCEPTION USING ERRCODE = 'triggered_action_exception';
    END IF;
EXCEPTION WHEN triggered_action_exception THEN
    is_new := false;
END
$body$;

"""
_APPEND: Final = f"""
    SELECT appended.*, timeline, {_WARNINGS}
    FROM (SELECT $timeline AS timeline) AS server, $schema.append_batch(
        $1, $2, $3, $4, $5, $6, CASE WHEN $8::bigint IN (0, timeline) THEN $7::bigint ELSE 0 END
    ) AS appended
"""
_END: Final = """
    SELECT pg_is_in_recovery() AS is_standby, $same($1, $2, $3) AS is_same, $timeline AS timeline,
        $confirm[(SELECT max(position) FROM $schema.log) > $4],
        (SELECT coalesce(max(position), 0) FROM $schema.log) AS log_end FROM $schema.cluster
"""


@dataclass(frozen=True)
class Statements:
    """The parameterized statements for the tables of one schema."""

    cluster: str = "SELECT id, $confirm[true] FROM $schema.cluster"
    append: str = _APPEND.replace("$timeline", TIMELINE)
    append_by_start_time: str = _APPEND.replace("$timeline", START_TIME)
    end: str = _END.replace("$timeline", TIMELINE)
    end_by_start_time: str = _END.replace("$timeline", START_TIME)
    read: str = f"""
        SELECT pg_is_in_recovery() AS is_standby, $same($1, $2, $3) AS is_same,
            $confirm[(SELECT max(position) FROM $schema.log) > $2],
            trimmed, (SELECT coalesce(max(position), 0) FROM $schema.log) AS log_end, batch.*
        FROM $schema.cluster LEFT JOIN (
            SELECT position, name, seen, data FROM (
                SELECT *, sum(octet_length(data)) OVER (ORDER BY position) AS nbytes FROM (
                    SELECT * FROM $schema.log WHERE position > $4
                    ORDER BY position LIMIT {READ_ROWS}
                ) AS next
            ) AS sized WHERE nbytes <= $5 OR position = $4 + 1
        ) AS batch ON true ORDER BY position
    """
    trim: str = f"SELECT *, {_WARNINGS} FROM $schema.trim_log($1, {WINDOW}, {TRIM_ROWS})"
    save_piece: str = """
        INSERT INTO $schema.snapshots SELECT $1, $2, $3, snapshot FROM $schema.cluster
        ON CONFLICT (name, number) DO UPDATE SET data = excluded.data, former = excluded.former
    """
    load_piece: str = "SELECT data FROM $schema.snapshots WHERE name = $1 AND number = $2"
    snapshot: str = "SELECT snapshot_place, $confirm[snapshot IS NOT NULL] FROM $schema.cluster"
    publish_snapshot: str = f"SELECT *, {_WARNINGS} FROM $schema.publish_snapshot($1, $2, $3, $4)"
    discard_snapshots: str = """
        DELETE FROM $schema.snapshots USING $schema.cluster
        WHERE name IS DISTINCT FROM snapshot AND former IS DISTINCT FROM snapshot
    """
    # The lock keeps `publish_snapshot` from counting pieces that are being deleted. It also blocks
    # appends, so few pieces are deleted at a time.
    discard_unpublished: str = """
        DELETE FROM $schema.snapshots WHERE (name, number) IN (
            SELECT name, number FROM $schema.snapshots WHERE name <> $1
                AND name IS DISTINCT FROM (SELECT snapshot FROM $schema.cluster FOR UPDATE) LIMIT 8
        ) RETURNING number
    """

    @classmethod
    def of(cls, schema: str) -> Statements:
        """Return the statements for a schema."""
        return cls(*(_expand(str(field.default), schema) for field in fields(cls)))


def creation_script(schema: str, cluster: int, *, with_schema: bool) -> str:
    """Return the script that creates a log.

    Args:
        schema: The schema for its tables.
        cluster: Id of the new cluster.
        with_schema: Whether to create the schema, too.
    """
    row = f"INSERT INTO $schema.cluster (id, layout) VALUES ({cluster}, {LAYOUT});"
    return _expand(f"{'CREATE SCHEMA $schema;' if with_schema else ''}{_CREATE}{row}", schema)


def _expand(text: str, schema: str) -> str:
    """Expand the placeholders ``$schema``, ``$same``, ``$confirm`` and ``$durably``."""
    text = re.sub(r"\$confirm\[(.+?)\]", _CONFIRM, text)
    text = re.sub(r"\$same\((.+?), (.+?), (.+?)\)", _SAME, text).replace("$durably", DURABLY)
    return text.replace("$schema", '"' + schema.replace('"', '""') + '"')
