"""The large input of an operation: a long value, many items, or much to read."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from msgspec.structs import replace

from coordinator_sdk.protocol.kv import Put, prefix_end
from coordinator_sdk.protocol.publishing import PUBLISHED_MAX, MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.services import ServiceRegister
from tests.bench.interfaces.interface import tag_of
from tests.leaks.connection import RawConnection
from tests.leaks.cycles import NAMESPACE
from tests.support.namespaces import filling

NAME: Final = "large"
KEYS: Final = 2000
INSTANCES: Final = 500
OBJECTS: Final = 200
"""How many there are of each kind that has a list."""
CONTENT: Final = b"x" * 100
CONTENT_BYTES: Final = 1_000_000
ELECTION_VALUE_BYTES: Final = 4096
_NOT_COPIED: Final = ("discovery.new", "discovery.register", "consumers.take", "topics.delete")

_FIELDS: Final[dict[str, dict[str, Any]]] = {
    "kv.range": {"key": NAME.encode(), "range_end": prefix_end(NAME.encode())},
    "kv.txn": {"success": [Put(b"txn/%d" % number, CONTENT) for number in range(100)]},
    "services.discover": {"service": NAME},
    "topics.read": {"topic": NAME},
    "topics.publish_many": {"messages": [MessageDraft("many", CONTENT)] * PUBLISHED_MAX},
}


def _objects(session: int) -> list[Any]:
    """Return one command of each type that creates something with a name."""
    commands = {tag_of(command): command for command in filling(NAMESPACE, session)}
    return [each for tag, each in commands.items() if tag not in _NOT_COPIED and _name_field(each)]


def _name_field(request: Any) -> str:
    return next((name for name in ("name", "service", "topic") if hasattr(request, name)), "")


_LISTS: Final = {f"{tag_of(each).partition('.')[0]}.list" for each in _objects(0)}


async def populate(connection: RawConnection, session: int) -> None:
    """Store what the large reads return."""
    requests = [
        *(Put(f"{NAME}/{number}".encode(), CONTENT) for number in range(KEYS)),
        *(
            ServiceRegister(NAMESPACE, NAME, session, f"i{number}", "127.0.0.1", 1 + number)
            for number in range(INSTANCES)
        ),
        TopicPublishMany(NAMESPACE, [MessageDraft(NAME, CONTENT)] * PUBLISHED_MAX),
        *(
            replace(command, **{_name_field(command): f"{NAME}-{number}"})
            for command in _objects(session)
            for number in range(OBJECTS)
        ),
    ]
    for start in range(0, len(requests), OBJECTS):
        await asyncio.gather(*map(connection.call, requests[start : start + OBJECTS]))


def enlarged(request: Any) -> Any:
    """Return the large form of a request, for a populated member; None if it has none."""
    tag = tag_of(request)
    if tag in _FIELDS:
        return replace(request, **_FIELDS[tag])
    for name in ("value", "payload"):
        if isinstance(getattr(request, name, None), bytes):
            size = ELECTION_VALUE_BYTES if tag.startswith("elections.") else CONTENT_BYTES
            return replace(request, **{name: b"x" * size})
    return request if tag in _LISTS else None
