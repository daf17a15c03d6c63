"""The request table: remembers outcomes, so that a retried request is applied only once.

Every change may carry a request id: the client's id, given through the log, and a sequence
number that the client never uses twice. The table keeps the outcome of each, so a retry gets
the outcome of the first try and applies nothing. It is replicated state.

Members tell the table who has a connection before too many others have come, and who said goodbye.
So nobody is forgotten who lives, and short programs leave nothing behind.
"""

from __future__ import annotations

import zlib
from dataclasses import dataclass, field
from itertools import takewhile
from operator import itemgetter
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec import Raw, Struct

from coordinator_sdk.errors import NotApplied, OutcomeUnknown, RequestReused
from coordinator_sdk.protocol.kv import PutResult

if TYPE_CHECKING:
    from collections.abc import Generator

RECORDS_PER_CLIENT = 256
CLIENTS_MAX = 100_000
"""A client is forgotten when so many others have come since it was last known to live."""
RESULT_BYTES_MAX = 4096
"""Larger results were not kept in format 1."""
LARGE_RESULT_BYTES_MAX = 2 << 20
CLIENT_BYTES_MAX = 8 << 20
"""What results of one client may take, and of all; the oldest give way."""
TABLE_BYTES_MAX = 64 << 20


class Outcome(Struct, gc=False):
    """What became of a command.

    Attributes:
        revision: The revision of the change, or the current one if nothing changed.
        result: The result struct, or None.
        error: The error raised, if any: code, message, details.
        pending: Ranges of the past in ``result`` whose values are still to be fetched, or None.
        is_fleeting: Whether the result depends on what lies in memory, and must not be kept.
    """

    revision: int
    result: Any = None
    error: tuple[str, str, dict[str, Any]] | None = None
    pending: list[Any] | None = None
    is_fleeting: bool = False


class StoredOutcome(Struct):
    """An outcome as the table keeps it.

    Attributes:
        body: The command, until `settle` has put its digest and tag in its place.
        truncated: Whether the result was too large to keep.
        result: The result, if it is so plain that it takes nothing.
        raw: The encoding of any other result.
    """

    body: Any
    digest: int
    tag: str
    revision: int
    error: tuple[str, str, dict[str, Any]] | None
    truncated: bool
    result: Any
    raw: bytes = b""

    def settle(self) -> None:
        """Let go of the command.

        Most outcomes are forgotten before anybody asks what they were the outcome of, so that is
        not worked out before the row is stored.
        """
        if self.body is not None:
            self.digest = digest_of(self.body)
            self.tag = type(self.body).__struct_config__.tag
            self.body = None


class ClientRow(Struct, array_like=True):
    """A client's row in the state database.

    ``actor`` is the user that it belongs to, if any; ``seen`` how many clients had come by then.
    """

    floor: int
    last_index: int
    records: list[tuple[int, int, str, int, tuple[str, str, dict[str, Any]] | None, bool, Raw]]
    actor: str = ""
    seen: int = 0


@dataclass(slots=True, eq=False)
class ClientOutcomes:
    """A `ClientRow` in memory, with its outcomes by sequence number and their size in bytes."""

    floor: int
    last_index: int
    actor: str = ""
    seen: int = 0
    bytes: int = 0
    records: dict[int, StoredOutcome] = field(default_factory=dict)


_encode = msgspec.msgpack.Encoder().encode
_decode_row = msgspec.msgpack.Decoder(ClientRow).decode
_NIL = _encode(None)


def digest_of(body: Any) -> int:
    """Tell two commands apart: a checksum of the command's encoding.

    Members of all releases have to come to the same one, so later fields do not count.
    """
    later: int = getattr(body, "later_fields", 0)
    if later:
        body = [body.__struct_config__.tag, *msgspec.structs.astuple(body)[:-later]]
    return zlib.crc32(_encode(body))


class RequestTable:
    """Outcomes by client and sequence number.

    Args:
        result_types: The result type of each command, by the command's tag; needed to give
            back results.

    Attributes:
        registered: How many clients have come since the cluster has format 2.
    """

    def __init__(self, result_types: dict[str, Any]) -> None:
        self._clients: dict[int, ClientOutcomes] = {}
        self._result_types = result_types
        self._changed: dict[int, None] = {}
        self._newest = 0
        """The client used last, which is the last of ``_clients``."""
        self._holders: dict[int, None] = {}
        """Clients whose results take something, in the order of ``_clients``."""
        self._bytes = 0
        self.registered = 0

    def __len__(self) -> int:
        return len(self._clients)

    def knows(self, client: int) -> bool:
        """Tell whether a client is registered."""
        return client in self._clients

    def last_use(self, client: int) -> int:
        """Give the index of the last entry in which a client was used; 0 if it is not known."""
        client_state = self._clients.get(client)
        return 0 if client_state is None else client_state.last_index

    def has(self, client: int, sequence: int) -> bool:
        """Tell whether the outcome of a request of a client is kept."""
        client_state = self._clients.get(client)
        return client_state is not None and sequence in client_state.records

    def register(self, client: int, index: int, actor: str = "", format: int = 1) -> bool:
        """Make a client known; False if it was known.

        The id of another user's client is given away with nothing behind it.
        """
        client_state = self._clients.get(client)
        if client_state is not None:
            if not actor or client_state.actor in ("", actor):
                if format >= 2:
                    self.see([client], index)
                return False
            self.forget(client)
        client_state = self._clients[client] = ClientOutcomes(0, index, actor)
        self._newest = client
        self._changed[client] = None
        if format >= 2:
            self.registered += 1
            client_state.seen = self.registered
            self._forget_lost()
        elif len(self._clients) > CLIENTS_MAX:
            self.forget(next(iter(self._clients)))
        return True

    def _forget_lost(self) -> None:
        """Forget those who have not been seen for too long."""
        least = self.registered - CLIENTS_MAX
        while True:
            oldest, client_state = next(iter(self._clients.items()))
            if client_state.seen >= least:
                return
            self.forget(oldest)

    def see(self, clients: list[int], index: int) -> None:
        """Note that clients live. Those that are not known stay so."""
        for client in sorted(clients):
            client_state = self._clients.get(client)
            if client_state is not None:
                self.used(client, client_state, index)

    def used(self, client: int, client_state: ClientOutcomes, index: int) -> None:
        """Note that a client is used by the entry at ``index``: it comes behind all others.

        That is the order in which clients are forgotten.
        """
        if client != self._newest:
            self._clients[client] = self._clients.pop(client)
            if client_state.bytes:
                self._holders[client] = self._holders.pop(client)
            self._newest = client
        client_state.last_index = index
        client_state.seen = self.registered
        self._changed[client] = None

    def forget(self, client: int) -> None:
        """Drop a client with all its outcomes."""
        client_state = self._clients.pop(client, None)
        if client_state is not None:
            self._release(client, client_state, client_state.bytes)
            self._changed[client] = None

    def _release(self, client: int, client_state: ClientOutcomes, size: int) -> None:
        """Count results that are no longer kept."""
        if size:
            self._bytes -= size
            client_state.bytes -= size
            if not client_state.bytes:
                del self._holders[client]

    def claim(self, client: int, actor: str) -> None:
        """Give a client of nobody to the first user that asks under its id."""
        client_state = self._clients.get(client)
        if client_state is not None and actor and not client_state.actor:
            client_state.actor = actor
            self._changed[client] = None

    def find(
        self, client: int, sequence: int, body: object, floor: int = 0, actor: str = ""
    ) -> StoredOutcome | None:
        """Look for an earlier try of this request.

        Args:
            client: The client's id.
            sequence: Number of the request.
            body: The command.
            floor: The client no longer asks for outcomes below this number.
            actor: The user that asks; empty while authentication is off.

        Returns:
            Its outcome, or None if this is the first try.

        Raises:
            OutcomeUnknown: The client is not, or no longer, known, or is another user's.
            RequestReused: The number is below the client's floor, or was used for another
                command.
            NotApplied: The client has too many changes in flight.
        """
        client_state = self._clients.get(client)
        if client_state is None or (actor and client_state.actor not in ("", actor)):
            raise OutcomeUnknown(
                "this client is not known to the cluster (any more): whether an earlier try of "
                "the request was applied can't be told",
                client=f"{client:016x}",
            )
        records = client_state.records
        stored = records.get(sequence)
        if stored is None:
            if sequence < client_state.floor:
                raise RequestReused(
                    f"request {sequence} is below the floor {client_state.floor} of its client",
                    sequence=sequence,
                    floor=client_state.floor,
                )
            if len(records) >= RECORDS_PER_CLIENT and _is_full(records, floor):
                raise NotApplied("too many changes of this client are in flight", limit="in_flight")
            return None
        stored.settle()
        if stored.digest != digest_of(body):
            raise RequestReused(
                f"request {sequence} was used before for another command", sequence=sequence
            )
        if stored.raw:
            return msgspec.structs.replace(stored, result=self._decoded(stored.tag, stored.raw))
        return stored

    def _decoded(self, tag: str, raw: bytes | Raw) -> Any:
        return msgspec.msgpack.decode(raw, type=self._result_types.get(tag, Any))

    def record(
        self,
        client: int,
        sequence: int,
        floor: int,
        body: Any,
        outcome: Outcome,
        index: int,
        format: int = 1,
    ) -> None:
        """Keep an outcome, and forget those below the floor."""
        client_state = self._clients[client]
        self.used(client, client_state, index)
        if floor > client_state.floor:
            self.raise_floor(client, client_state, floor)
        result, raw, truncated = outcome.result, b"", outcome.is_fleeting
        if truncated:
            result = None
        elif not _is_plain(result):
            result, raw = None, _encode(result)
            if len(raw) > (LARGE_RESULT_BYTES_MAX if format >= 2 else RESULT_BYTES_MAX):
                raw, truncated = b"", True
        client_state.records[sequence] = StoredOutcome(
            body, 0, "", outcome.revision, outcome.error, truncated, result, raw
        )
        if raw:
            self._hold(client, client_state, len(raw))
            if format >= 2:
                self._make_room(client, client_state)

    def outcomes_of(self, client: int) -> ClientOutcomes | None:
        """Give what is known of a client, to add outcomes to it: `used` tells of that."""
        return self._clients.get(client)

    def raise_floor(self, client: int, client_state: ClientOutcomes, floor: int) -> None:
        """Forget the outcomes that a client no longer asks for."""
        client_state.floor = floor
        self._release(client, client_state, _forget_below(client_state.records, floor))

    def hold(
        self, client: int, client_state: ClientOutcomes, size: int, index: int, format: int
    ) -> None:
        """Count results of so many bytes that were added to a client's records.

        That has to happen before its floor is raised again.
        """
        self.used(client, client_state, index)
        self._hold(client, client_state, size)
        if format >= 2:
            self._make_room(client, client_state)

    def _hold(self, client: int, client_state: ClientOutcomes, size: int) -> None:
        self._holders[client] = None
        client_state.bytes += size
        self._bytes += size

    def _make_room(self, client: int, client_state: ClientOutcomes) -> None:
        """Let go of the oldest results of a client that has too many, and of the others then."""
        if client_state.bytes > CLIENT_BYTES_MAX:
            self._truncate(client, client_state, CLIENT_BYTES_MAX)
        while self._bytes > TABLE_BYTES_MAX:
            oldest = next(iter(self._holders))
            self._truncate(oldest, self._clients[oldest], 0)

    def _truncate(self, client: int, client_state: ClientOutcomes, most: int) -> None:
        """Keep only that the oldest changes were applied, until the results have the size."""
        freed = 0
        for stored in client_state.records.values():
            if client_state.bytes - freed <= most:
                break
            if stored.raw:
                freed += len(stored.raw)
                stored.raw, stored.truncated = b"", True
        self._release(client, client_state, freed)
        self._changed[client] = None

    def dump_changes(self) -> dict[int, bytes | None]:
        """Give the rows that changed since the last call; None for a forgotten client."""
        changed, self._changed = self._changed, {}
        rows: dict[int, bytes | None] = {}
        for client in changed:
            client_state = self._clients.get(client)
            rows[client] = None if client_state is None else _encode(_row_of(client_state))
        return rows

    def load_steps(
        self, rows: list[tuple[int, bytes]], slice_rows: int
    ) -> Generator[None, None, None]:
        """Load the state database's rows, in any order; pause after every ``slice_rows``."""
        decoded: list[tuple[int, int, ClientRow]] = []
        for number, (client, data) in enumerate(rows, 1):
            row = _decode_row(data)
            decoded.append((row.last_index, client, row))
            if number % slice_rows == 0:
                yield
        decoded.sort(key=itemgetter(0, 1))
        for number, (_, client, row) in enumerate(decoded, 1):
            self._take_in(client, row)
            if number % slice_rows == 0:
                yield

    def _take_in(self, client: int, row: ClientRow) -> None:
        client_state = ClientOutcomes(row.floor, row.last_index, row.actor, row.seen)
        self._clients[client] = client_state
        self._newest = client
        for sequence, digest, tag, revision, error, truncated, encoded in row.records:
            raw, result = bytes(encoded), None
            if raw == _NIL:
                raw = b""
            elif self._result_types.get(tag) is PutResult:
                result = self._decoded(tag, raw)
                result, raw = (result, b"") if _is_plain(result) else (None, raw)
            client_state.records[sequence] = StoredOutcome(
                None, digest, tag, revision, error, truncated, result, raw
            )
            if raw:
                self._hold(client, client_state, len(raw))

    def clear(self) -> None:
        """Forget every client; used by a restore."""
        for client in self._clients:
            self._changed[client] = None
        self._clients.clear()
        self._holders.clear()
        self._bytes = self._newest = 0


def _is_full(records: dict[int, StoredOutcome], floor: int) -> bool:
    """Tell whether a client has its limit of outcomes at or above ``floor``."""
    return sum(1 for sequence in records if sequence >= floor) >= RECORDS_PER_CLIENT


def _forget_below(records: dict[int, StoredOutcome], floor: int) -> int:
    """Drop what the client no longer asks for, and tell what the results took.

    Numbers stand nearly in order, so looking at the oldest is enough; stragglers go when the
    row is full.
    """
    freed = 0
    if len(records) >= RECORDS_PER_CLIENT:
        for number in [number for number in records if number < floor]:
            freed += len(records.pop(number).raw)
        return freed
    for number in list(takewhile(floor.__gt__, records)):
        freed += len(records.pop(number).raw)
    return freed


def _is_plain(result: Any) -> bool:
    return result is None or (type(result) is PutResult and result.prev_kv is None)


def _row_of(client_state: ClientOutcomes) -> ClientRow:
    for stored in client_state.records.values():
        stored.settle()
    return ClientRow(
        client_state.floor,
        client_state.last_index,
        [
            (
                sequence,
                stored.digest,
                stored.tag,
                stored.revision,
                stored.error,
                stored.truncated,
                Raw(stored.raw or _encode(stored.result)),
            )
            for sequence, stored in client_state.records.items()
        ],
        client_state.actor,
        client_state.seen,
    )
