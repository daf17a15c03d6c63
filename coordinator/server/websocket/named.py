"""The subprotocol ``coordinator.v2.json``, whose messages are JSON objects with named fields.

Parameters, results and stream items are converted as the HTTP API converts them; this module adds
the envelope. ``docs/reference/protocol.md`` describes it.
"""

from __future__ import annotations

import json
import re
from difflib import get_close_matches
from typing import TYPE_CHECKING, Any, Final

import msgspec
from msgspec import Struct

from coordinator.api.field_rules import invalid
from coordinator.api.http.errors import error_facts
from coordinator.api.http.json_writer import SAFE_INTEGER_MAX, SOCKET_JSON, quote_large_integers
from coordinator.api.http.models import invalid_field
from coordinator.state.machine.requests import RECORDS_PER_CLIENT
from coordinator_sdk.errors import CoordinatorError, InvalidRequest, UnknownOperation
from coordinator_sdk.protocol.codec import DECODE_ERRORS, DecodedFrame, Request
from coordinator_sdk.protocol.frames import SUBPROTOCOL_NAMED, Header

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from coordinator.api.http.params import ParamsReader

ENVELOPE: Final = ("id", "op", "params", "floor", "sent_ms")
"""The fields of a request."""
HINTS_MAX: Final = 8
"""Searching for a similar operation is slow, so only the first failures of a message get a hint."""

_encode = msgspec.json.Encoder(enc_hook=str).encode
_decode = msgspec.json.Decoder().decode
_has_surrogate = re.compile(r"[\ud800-\udfff]").search


def _facts(error: CoordinatorError) -> bytes:
    return _encode(quote_large_integers(error_facts(error)))


def _failure(id: int | None, error: CoordinatorError) -> bytes:
    return b'"type":"error","id":%b,"error":%b' % (_encode(id), _facts(error))


def _parse(text: str) -> tuple[Any, bool]:
    """Parse a message; also return whether it is strict JSON.

    JavaScript writes half of a surrogate pair as an escape, which the strict parser refuses. The
    lenient one then finds the ids, so that only the request with that text fails.

    Raises:
        InvalidRequest: It is not JSON.
    """
    try:
        return _decode(text), True
    except RecursionError:
        raise invalid("message", "is nested too deeply") from None
    except DECODE_ERRORS as error:
        try:
            return json.loads(text), False
        except DECODE_ERRORS:
            raise invalid("message", f"not valid JSON: {error}") from None


def _check_text(request: dict[str, Any]) -> None:
    """Check that all text in a request is valid Unicode."""
    try:
        path = _find_surrogate(request)
    except RecursionError:
        raise invalid("message", "is nested too deeply") from None
    if path is not None:
        raise invalid_field(path[1:] or path, "contains an unpaired surrogate", "message")


def _find_surrogate(plain: dict[str, Any] | list[Any]) -> tuple[int | str, ...] | None:
    """Return the path to a text with a surrogate, or to an object with such a name; else None."""
    if isinstance(plain, dict) and _has_surrogate("".join(plain)):
        return ()
    for step, value in plain.items() if isinstance(plain, dict) else enumerate(plain):
        if type(value) is str:
            if _has_surrogate(value):
                return (step,)
        elif value and type(value) in (dict, list):
            path = _find_surrogate(value)
            if path is not None:
                return (step, *path)
    return None


def _integer(request: dict[str, Any], name: str, least: int = 0) -> int:
    value = request.get(name, 0)
    if type(value) is not int or not least <= value <= SAFE_INTEGER_MAX:
        raise invalid(name, f"must be an integer from {least} to {SAFE_INTEGER_MAX}")
    return value


def _id_of(request: Any) -> int:
    if not isinstance(request, dict):
        raise invalid("message", 'a request must be an object, such as {"id": 1, "op": "ping"}')
    return _integer(request, "id", 1)


class NamedCodec:
    """Reads and writes the messages of one connection.

    An encoded item is the inside of an object; `messages` adds the header and the braces.

    Args:
        params: Builds requests from their parameters.
        put: Queues an encoded item; used for errors that belong to no request id.

    Attributes:
        has_result: Whether a request has succeeded; before the greeting, only a login can.
    """

    name = SUBPROTOCOL_NAMED
    binary = False
    encode_items = SOCKET_JSON.encode_items
    join_items = SOCKET_JSON.join_items

    def __init__(self, params: ParamsReader, put: Callable[[bytes], None]) -> None:
        self._params = params
        self._put = put
        self.has_result = False
        self._sends_floor = False
        self._unanswered: set[int] = set()
        """Unanswered changes, while the client has sent no floor; the lowest stands in for it."""
        self._started: set[int] = set()
        """Those of them that no longer wait in the connection."""

    def close(self) -> None:
        """Forget the connection, which has ended."""
        self._put = lambda item: None

    def decode_timed(self, data: Any) -> DecodedFrame:
        """Decode the text of one message, as `RequestDecoder.decode_timed` does; never raises."""
        try:
            plain, is_strict = _parse(data)
        except InvalidRequest as error:
            self._put(_failure(None, error))
            return 0, [], [], 0
        requests: list[Request[Any]] = []
        failures: list[tuple[int, CoordinatorError]] = []
        floors: list[int] = []
        times: list[int] = []
        is_reported = False
        for each in plain if isinstance(plain, list) else (plain,):
            try:
                id = _id_of(each)
            except InvalidRequest as error:
                if not is_reported:  # Further errors without an id would add nothing.
                    is_reported = True
                    self._put(_failure(None, error))
                continue
            try:
                if not is_strict:
                    _check_text(each)
                floor = _integer(each, "floor")
                sent_ms = _integer(each, "sent_ms")
                requests.append(Request(id, self._body(each, len(failures) < HINTS_MAX)))
            except CoordinatorError as error:
                failures.append((id, error))
                continue
            if "floor" in each:
                floors.append(floor)
            if sent_ms:
                times.append(sent_ms)
        return self._floor(floors, requests), requests, failures, min(times, default=0)

    def _body(self, request: dict[str, Any], may_guess: bool) -> Struct:
        for field in request:
            if field not in ENVELOPE:
                rule = (
                    f"a request may contain only {', '.join(ENVELOPE)}; other fields belong in "
                    "params"
                )
                raise invalid_field((field,), rule, "message")
        name = request.get("op")
        params = request.get("params")
        if not isinstance(name, str):
            raise invalid("op", "must be the name of an operation")
        kind = self._params.kinds.get(name)
        if kind is None:
            name = name[:80]
            similar = [each for each in self._params.kinds if each.endswith(f".{name}")]
            if may_guess and not similar:
                similar = get_close_matches(name, self._params.kinds, 1, 0.8)
            hint = f"; did you mean {' or '.join(map(repr, similar))}?" if similar else ""
            if name.endswith(("unsubscribe", "unwatch")):
                hint = "; send 'stream.cancel', with the opening request's ID in params.stream"
            raise UnknownOperation(f"unknown operation {name!r}{hint}", operation=name)
        if not isinstance(params, dict | None):
            raise invalid("params", "must be an object")
        try:
            return self._params.read(kind, params or {})
        except RecursionError:
            raise invalid("params", "is nested too deeply") from None

    def _floor(self, floors: list[int], requests: list[Request[Any]]) -> int:
        self._sends_floor = self._sends_floor or bool(floors)
        if self._sends_floor:
            return min(floors, default=0)
        self._unanswered.update(request.id for request in requests if request.body.is_change)
        return 0

    def start(self, requests: list[Request[Any]]) -> int:
        """Record that requests start; return the floor that stands in for the client's, or 0.

        It is computed only now, as the changes before these were answered while they waited.
        """
        changes = self._unanswered.intersection(request.id for request in requests)
        self._started |= changes
        return min(self._unanswered) if changes else 0

    def limit_room(self, room: int) -> int:
        """Limit the requests that may start, so that the cluster can keep all their outcomes."""
        return min(room, RECORDS_PER_CLIENT - len(self._started)) if self._started else room

    def _answered(self, id: int) -> None:
        self._unanswered.discard(id)
        self._started.discard(id)

    def encode_result(self, id: int, revision: int, result: Struct | None) -> bytes:
        """Encode the answer to request ``id``."""
        self.has_result = True
        self._answered(id)
        value = b"null" if result is None else SOCKET_JSON.encode(result)
        return b'"type":"result","id":%d,"revision":%d,"result":%b' % (id, revision, value)

    def encode_failure(self, id: int, error: CoordinatorError) -> bytes:
        """Encode the failure of request ``id``, or the end of stream ``id``."""
        self._answered(id)
        return _failure(id, error)

    def encode_value(self, value: Struct) -> bytes:
        """Encode a stream's value once, for the streams of all connections."""
        return SOCKET_JSON.encode(value, named=True)

    def encode_stream(self, ids: Sequence[int], value: bytes) -> bytes:
        """Encode an item of a single stream around an encoded value."""
        (id,) = ids
        return b'"type":"item","id":%d,"item":%b' % (id, value)

    def encode_closing(self, error: CoordinatorError, endpoints: Sequence[str] = ()) -> bytes:
        """Encode the notice that the connection is about to be closed."""
        return b'"type":"closing","error":%b,"endpoints":%b' % (_facts(error), _encode(endpoints))

    def messages(self, header: Header, items: Sequence[bytes]) -> list[bytes]:
        """Make one message of each item; without items, one that has only the header."""
        status = SOCKET_JSON.encode(header)
        return [b'{%b,"header":%b}' % (item, status) for item in items or (b'"type":"header"',)]

    def join_frame(self, header: Header, items: Sequence[bytes]) -> bytes:
        """Make the message of at most one item."""
        (message,) = self.messages(header, items)
        return message
