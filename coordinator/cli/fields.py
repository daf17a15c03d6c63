"""The output format ``fields``: one line for each field, with etcdctl's names."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator_sdk.protocol.kv import DeleteResult, Event, KeyValue, PutResult, RangeResult

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.cli.output import Response

FORMATS = ("simple", "fields", "json")
_ESCAPES = {
    '"': '\\"',
    "\\": "\\\\",
    "\n": "\\n",
    "\t": "\\t",
    "\r": "\\r",
    "\a": "\\a",
    "\b": "\\b",
    "\f": "\\f",
    "\v": "\\v",
}


def quoted(value: bytes) -> str:
    """Quote bytes as Go does with %q."""
    parts = []
    for char in value.decode("utf-8", "surrogateescape"):
        code = ord(char)
        if char in _ESCAPES:
            parts.append(_ESCAPES[char])
        elif 0xDC80 <= code <= 0xDCFF:
            parts.append(f"\\x{code - 0xDC00:02x}")
        elif char.isprintable():
            parts.append(char)
        elif code < 0x80:
            parts.append(f"\\x{code:02x}")
        else:
            parts.append(f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}")
    return f'"{"".join(parts)}"'


def boolean(value: bool) -> str:
    """Format a boolean as Go does."""
    return "true" if value else "false"


def line(name: str, value: object) -> str:
    """Format one field as Go does: ``true`` and ``false``, and text in quotes."""
    if isinstance(value, bool):
        shown = boolean(value)
    elif isinstance(value, bytes):
        shown = quoted(value)
    elif isinstance(value, str):
        shown = quoted(value.encode("utf-8", "surrogateescape"))
    else:
        shown = str(value)
    return f'"{name}" : {shown}'


def lines(**values: object) -> list[str]:
    """Format each keyword argument as a field."""
    return [line(name, value) for name, value in values.items()]


def head_lines(head: Mapping[str, int]) -> list[str]:
    """Format the header of an answer; a field that it lacks is 0."""
    return lines(
        ClusterID=head.get("cluster_id", 0),
        MemberID=head.get("member_id", 0),
        Revision=head.get("revision", 0),
        RaftTerm=head.get("raft_term", 0),
    )


def record_lines(kv: KeyValue, prefix: str = "") -> list[str]:
    """Format a key-value record; ``prefix`` is prepended to each name."""
    values: dict[str, Any] = {
        "Key": kv.key,
        "CreateRevision": kv.create_revision,
        "ModRevision": kv.mod_revision,
        "Version": kv.version,
        "Value": kv.value,
        "Lease": kv.lease,
    }
    return [line(prefix + name, value) for name, value in values.items()]


def response_lines(response: Response, head: Mapping[str, int]) -> list[str]:
    """Format the result of one operation; inside a transaction it has only a revision."""
    result = head_lines(head)
    if isinstance(response, PutResult):
        if response.prev_kv is not None:
            result += record_lines(response.prev_kv, "Prev")
    elif isinstance(response, RangeResult):
        for kv in response.kvs:
            result += record_lines(kv)
        result += lines(More=response.more, Count=response.count)
    elif isinstance(response, DeleteResult):
        result += lines(Deleted=response.deleted)
        for kv in response.prev_kvs:
            result += record_lines(kv, "Prev")
    else:
        result += lines(Succeeded=response.succeeded)
        for part in response.responses:
            result += response_lines(part, {"revision": head["revision"]})
    return result


def event_lines(event: Event) -> list[str]:
    """Format a watch event: its type, the previous record if known, and the record."""
    lines = ['"Type" : ' + ("PUT" if event.type == 0 else "DELETE")]
    if event.prev_kv is not None:
        lines += record_lines(event.prev_kv, "Prev")
    return lines + record_lines(event.kv)
