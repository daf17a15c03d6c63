"""Replays or deletes all dead letters of a group, by proposing one bounded slice at a time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.api.reading import NowView
from coordinator.domains.topics.consumers import records
from coordinator_sdk.errors import NotApplied, OutcomeUnknown
from coordinator_sdk.protocol.consumers import (
    LETTERS_MAX,
    DeadLetterCount,
    DeadLetterDrop,
    DeadLetterDropAll,
    DeadLetterReplay,
    DeadLetterReplayAll,
)

if TYPE_CHECKING:
    from coordinator.api.connection import Connection


async def serve_all(
    connection: Connection, id: int, request: DeadLetterReplayAll | DeadLetterDropAll
) -> None:
    """Replay or delete the letters that existed at a revision, and that the caller may operate.

    Raises:
        NotFound: There is no such group.
        OutcomeUnknown: It was interrupted after some of them.
    """
    node, caller, place = connection.node, connection.caller, (request.namespace, request.name)
    group = records.group_record(NowView(node.keyspace), *place)
    if group is None:
        raise records.no_group(request.name, is_query=True)
    command = DeadLetterReplay if isinstance(request, DeadLetterReplayAll) else DeadLetterDrop
    up_to = min(request.up_to_revision or node.revision, node.revision)
    start, _ = records.all_of("dead", *place, group.created_revision)
    end, count = records.key("dead", *place, group.created_revision, up_to + 1), 0
    while letters := NowView(node.keyspace).scan(start, end, limit=LETTERS_MAX):
        try:
            outcome = await node.execute(
                command(*place, [records.letter_id(letter.key) for letter in letters]),
                actor=caller.actor,
                origin=caller.origin,
                auth_revision=caller.auth_revision,
                scope=caller.scope,
            )
        except NotApplied as error:
            if not count:
                raise
            raise OutcomeUnknown(f"stopped after {count} dead letters: {error}") from error
        count += outcome.result.count
        start = letters[-1].key + b"\0"
    connection.answer(id, node.revision, DeadLetterCount(count))
