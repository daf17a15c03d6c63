"""How coordctl prints: etcdctl's lines and JSON for keys, tables and our own JSON for the rest."""

from __future__ import annotations

import base64
import json
import sys
import time
from typing import TYPE_CHECKING, Any, BinaryIO, Protocol

from msgspec import Struct

from coordinator.cli import terminal
from coordinator.cli.errors import BAD_INPUT, CommandError
from coordinator_sdk.protocol.kv import (
    DeleteResult,
    Event,
    KeyValue,
    PutResult,
    RangeResult,
    TxnResult,
)
from coordinator_sdk.protocol.shapes import shape_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from coordinator.cli.command import Context
    from coordinator_sdk import Client

INPUT_BYTES_MAX = 64 << 20
"""The highest value of ``--max-request-bytes``."""

Response = PutResult | RangeResult | DeleteResult | TxnResult


def write(data: bytes) -> None:
    """Write raw data to standard output, and flush; a pipe gets the exact bytes."""
    terminal.write(data)


def say(*lines: str) -> None:
    """Print lines of text with control characters escaped, and flush."""
    write(terminal.escape_controls("".join(f"{line}\n" for line in lines)).encode())


def notify(line: str) -> None:
    """Print a message for people to standard error."""
    terminal.print_error(line)


def read_input(what: str) -> bytes:
    """Read standard input as `read_limited` does; on a terminal, first say what is expected."""
    if sys.stdin.isatty():
        notify(f"reading {what} from standard input; press Ctrl-D to finish")
    return read_limited(sys.stdin.buffer, "standard input")


def read_limited(file: BinaryIO, name: str) -> bytes:
    """Read a file to its end, or raise `CommandError` once no request could hold it."""
    data = file.read(INPUT_BYTES_MAX + 1)
    check_size(len(data), name)
    return data


def input_lines() -> Iterator[bytes]:
    """Yield the lines of standard input as they arrive, within the same limit in total."""
    size = 0
    while line := sys.stdin.buffer.readline(INPUT_BYTES_MAX + 1 - size):
        size += len(line)
        check_size(size, "standard input")
        yield line


def check_size(size: int, name: str) -> None:
    """Raise `CommandError` if an input of so many bytes is too large for any request."""
    if size > INPUT_BYTES_MAX:
        limit = f"{INPUT_BYTES_MAX >> 20} MiB"
        raise CommandError(f"{name} is larger than {limit}, which no request can be", BAD_INPUT)


def json_text(value: Any) -> str:
    """Encode a value as one line of JSON; structs and bytes are converted by `plain`."""
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False, default=plain)


def say_json(value: Any) -> None:
    """Print a value as one line of JSON."""
    say(json_text(value))


def answer(context: Context, value: Any, *lines: str) -> None:
    """Print the result of a command: a value in JSON, or lines for people."""
    if context.is_json:
        say_json(value)
    else:
        say(*lines)


# ---------------------------------------------------------------- keys, as etcdctl prints them


def shown(value: bytes, as_hex: bool) -> bytes:
    r"""Format bytes as they are or, with ``--hex``, as ``\x66\x6f\x6f``."""
    return b"".join(b"\\x%02x" % byte for byte in value) if as_hex else value


def pair_lines(key: bytes, value: bytes, as_hex: bool) -> bytes:
    """Format a key and a value as two lines."""
    return b"%b\n%b\n" % (shown(key, as_hex), shown(value, as_hex))


def record_lines(kv: KeyValue | None, as_hex: bool) -> bytes:
    """Format a record as two lines, key and value; empty if there is no record."""
    return pair_lines(kv.key, kv.value, as_hex) if kv else b""


def response_lines(response: Response, as_hex: bool) -> bytes:
    """Format the result of one operation."""
    if isinstance(response, PutResult):
        return b"OK\n" + record_lines(response.prev_kv, as_hex)
    if isinstance(response, RangeResult):
        return b"".join(record_lines(kv, as_hex) for kv in response.kvs)
    if isinstance(response, DeleteResult):
        before = b"".join(record_lines(kv, as_hex) for kv in response.prev_kvs)
        return b"%d\n%b" % (response.deleted, before)
    parts = [b"SUCCESS\n" if response.succeeded else b"FAILURE\n"]
    parts += [b"\n" + response_lines(part, as_hex) for part in response.responses]
    return b"".join(parts)


def event_lines(event: Event, as_hex: bool) -> bytes:
    """Format a watch event: its type, the previous record if known, key and value."""
    kind = b"PUT\n" if event.type == 0 else b"DELETE\n"
    return kind + record_lines(event.prev_kv, as_hex) + record_lines(event.kv, as_hex)


# ---------------------------------------------------------------- keys, as etcdctl's JSON


def header(client: Client, revision: int | None = None) -> dict[str, int]:
    """Build the response header of etcd.

    Args:
        client: The client that made the request.
        revision: The revision of the answer; the current one by default.
    """
    last_header = client.cluster.header
    return {
        "cluster_id": last_header.cluster,
        "member_id": last_header.member,
        "revision": client.revision if revision is None else revision,
        "raft_term": last_header.term,
    }


def text64(value: bytes) -> str:
    """Encode bytes in base64."""
    return base64.b64encode(value).decode()


def filled(**fields: Any) -> dict[str, Any]:
    """Drop empty fields, as etcd's JSON does."""
    return {name: value for name, value in fields.items() if value}


def record_json(kv: KeyValue) -> dict[str, Any]:
    """Build the JSON object of a record."""
    return filled(
        key=text64(kv.key),
        create_revision=kv.create_revision,
        mod_revision=kv.mod_revision,
        version=kv.version,
        value=text64(kv.value),
        lease=kv.lease,
    )


def event_json(event: Event) -> dict[str, Any]:
    """Build the JSON object of an event."""
    return filled(
        type=event.type,
        kv=record_json(event.kv),
        prev_kv=record_json(event.prev_kv) if event.prev_kv else None,
    )


def response_json(response: Response, head: dict[str, int]) -> dict[str, Any]:
    """Build the JSON object of a result; inside a transaction it has only a revision."""
    fields: dict[str, Any]
    if isinstance(response, PutResult):
        fields = {"prev_kv": record_json(response.prev_kv) if response.prev_kv else None}
    elif isinstance(response, RangeResult):
        fields = {
            "kvs": [record_json(kv) for kv in response.kvs],
            "more": response.more,
            "count": response.count,
        }
    elif isinstance(response, DeleteResult):
        fields = {
            "deleted": response.deleted,
            "prev_kvs": [record_json(kv) for kv in response.prev_kvs],
        }
    else:
        inner = {"revision": head["revision"]}
        fields = {
            "succeeded": response.succeeded,
            "responses": [
                {"Response": {_WRAPPER[type(part)]: response_json(part, inner)}}
                for part in response.responses
            ],
        }
    return {"header": head, **filled(**fields)}


_WRAPPER: dict[type[Response], str] = {
    PutResult: "ResponsePut",
    RangeResult: "ResponseRange",
    DeleteResult: "ResponseDeleteRange",
    TxnResult: "ResponseTxn",
}


def confirm(context: Context, client: Client, *lines: str, **fields: Any) -> None:
    """Print lines for people or, in JSON, etcd's response header and the non-empty ``fields``."""
    answer(context, {"header": header(client), **filled(**fields)}, *lines)


# ---------------------------------------------------------------- everything else


def plain(value: Any) -> Any:
    """Convert a struct to JSON values: bytes in base64, ids as 16 hexadecimal digits."""
    if isinstance(value, Struct):
        fields = shape_of(type(value)).fields
        converted = {}
        for name, shape in fields:
            item = getattr(value, name)
            is_id = shape.kind == "id" and isinstance(item, int)
            converted[name] = f"{item:016x}" if is_id else plain(item)
        return converted
    if isinstance(value, bytes):
        return text64(value)
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    if isinstance(value, dict):
        return {key: plain(item) for key, item in value.items()}
    return value


def columns(titles: Sequence[str], rows: Iterable[Sequence[object]]) -> list[str]:
    """Align rows below titles; control characters are escaped."""
    table = [list(titles), *([clean(str(cell)) for cell in row] for row in rows)]
    widths = [max(len(row[at]) for row in table) for at in range(len(titles))]
    return [
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in table
    ]


def decoded(value: bytes) -> str:
    """Decode bytes for display; invalid UTF-8 is escaped."""
    return value.decode("utf-8", "backslashreplace")


def clean(text: str) -> str:
    """Escape control characters in text from the cluster, to protect the terminal."""
    return "".join(
        char if char.isprintable() else char.encode("unicode_escape").decode() for char in text
    )


def since(milliseconds: int) -> str:
    """Format how long ago a timestamp was."""
    if not milliseconds:
        return "-"
    return span(max(0.0, time.time() - milliseconds / 1000))


def moment(milliseconds: int) -> str:
    """Format a timestamp; 0 means never."""
    if not milliseconds:
        return "never"
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(milliseconds / 1000))


def span(seconds: float) -> str:
    """Format a duration in its two largest units."""
    if seconds < 60:
        return f"{seconds:.0f}s" if seconds >= 10 else f"{seconds:.1f}s"
    minutes, hours, days = int(seconds // 60), int(seconds // 3600), int(seconds // 86400)
    if minutes < 60:
        return f"{minutes}m{int(seconds % 60)}s"
    if hours < 24:
        return f"{hours}h{minutes % 60}m"
    return f"{days}d{hours % 24}h"


class ProcessIdentity(Protocol):
    """A holder, waiter or session: anything that identifies a client process."""

    application: str
    host: str
    pid: int


def process(client: ProcessIdentity) -> str:
    """Format the identity of a process: application, host and process id."""
    return f"{client.application or '?'}@{client.host or '?'}/{client.pid}"
