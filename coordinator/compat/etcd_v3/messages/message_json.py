"""Convert protobuf messages from and to JSON, in the dialect of etcd's gateway. Pure.

Bytes are base64. In responses, 64-bit numbers are strings, enums are names, and zero values are
left out; requests may use numbers for both. Fields have the names in `coordinator.net.grpc.table`;
requests may also write them in camelCase. Unknown fields are ignored, as in etcd, except where one
may have been meant to restrict a write. Errors have the wording of Go's decoder.
"""

from __future__ import annotations

import binascii
import re
from functools import cache
from typing import TYPE_CHECKING, Any

import msgspec
from google.protobuf.descriptor import FieldDescriptor

from coordinator.api.element_counts import check_txn_level, txn_counts
from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.compat.etcd_v3.messages import go_json
from coordinator.net.grpc.codes import Code
from coordinator.state.keyspace.check import OPS_MAX
from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from google.protobuf.descriptor import Descriptor, EnumDescriptor

    from coordinator.net.grpc.classes import Message

DEPTH_MAX = 98
"""Protobuf decodes 100 levels, and the response to a request may be two levels deeper than it."""
_64_BIT_TYPES = (FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_UINT64)
_BASE64 = re.compile(
    r"(?:[A-Za-z0-9+/]{4})*+(?:[A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?",
)
_WITHOUT_NEWLINES = {ord("\r"): None, ord("\n"): None}
_ALPHABET = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

_WRITES = frozenset(
    "PutRequest DeleteRangeRequest TxnRequest Compare RequestOp LeaseGrantRequest".split()
)
_STRAY_FIELDS = ("retry_auth", "php-etcd-client")
"""Older releases of Perl's Net::Etcd, and PHP's BPM\\Etcd, add these to their requests."""

_ROUNDED_BY_LUA = re.compile(r"[1-9](\.[0-9]+)?e\+1[4-8]")
_LUA_ADVICE = (
    "the client has rounded a revision or an ID of more than 14 digits; send it as a string, "
    "which in Lua is string.format('%d', revision)"
)

_MESSAGE = "map[string]json.RawMessage"
_LIST = "[]json.RawMessage"
_GO_INTEGER_TYPES = {
    FieldDescriptor.TYPE_INT64: "int64",
    FieldDescriptor.TYPE_UINT64: "uint64",
    FieldDescriptor.TYPE_UINT32: "uint32",
}

encode = msgspec.json.Encoder().encode


def _invalid_argument(text: str) -> StatusError:
    return StatusError(Code.INVALID_ARGUMENT, text)


# ---------------------------------------------------------------- responses


def to_json(message: Message) -> bytes:
    """Encode a message as JSON."""
    return encode(plain(message))


def plain(message: Message) -> dict[str, Any]:
    """Convert a message to a JSON object."""
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        if field.is_repeated:
            fields[field.name] = [_plain_value(field, item) for item in value]
        else:
            fields[field.name] = _plain_value(field, value)
    return fields


def _plain_value(field: FieldDescriptor, value: Any) -> Any:
    kind = field.type
    if kind == FieldDescriptor.TYPE_MESSAGE:
        return plain(value)
    if kind in _64_BIT_TYPES:
        return str(value)
    if kind == FieldDescriptor.TYPE_ENUM:
        assert field.enum_type is not None
        enum_value = field.enum_type.values_by_number.get(value)
        return enum_value.name if enum_value is not None else value
    return value  # msgspec writes bytes as base64.


# ---------------------------------------------------------------- requests


def from_json(kind: type[Message], text: bytes, ops_max: int = OPS_MAX) -> Message:
    """Decode the first message of a text, and ignore the rest.

    Raises:
        StatusError: The text is not JSON, or not a message of this type.
    """
    return next(messages(kind, text, ops_max), None) or kind()


def messages(kind: type[Message], text: bytes, ops_max: int = OPS_MAX) -> Iterator[Message]:
    """Yield the messages of a text, one after the other.

    A transaction with more than ``ops_max`` operations is refused before they are converted.

    Raises:
        StatusError: The next value is not JSON, or not a message of this type.
    """
    try:
        for content in go_json.values(text):
            message = kind()
            if content is not None:
                _fill(message, content, 0, ops_max)
            yield message
    except go_json.MalformedJson as error:
        raise _invalid_argument(str(error)) from None
    except InvalidRequest as error:
        raise _invalid_argument(error.message) from None


def _type_error(value: Any, wanted: str, *, shows_number: bool = False) -> StatusError:
    """Make the error for a value of the wrong type, in Go's wording."""
    if value is None:
        given = "null"
    elif isinstance(value, bool):
        given = "bool"
    elif isinstance(value, int | go_json.RawNumber):
        given = f"number {value}" if shows_number else "number"
    elif isinstance(value, str):
        given = "string"
    else:
        given = "array" if isinstance(value, list) else "object"
    return _invalid_argument(f"json: cannot unmarshal {given} into Go value of type {wanted}")


def _fill(message: Message, content: Any, depth: int, ops_max: int) -> None:
    if not isinstance(content, dict):
        raise _type_error(content, _MESSAGE)
    if depth > DEPTH_MAX:
        raise _invalid_argument("json: nested too deeply")
    if message.DESCRIPTOR.name == "TxnRequest":
        ops_max = check_txn_level(txn_counts(content), ops_max)
    fields = _fields(message.DESCRIPTOR)
    for name, value in content.items():
        field = fields.get(name)
        if value is None:
            continue
        if field is None:
            if message.DESCRIPTOR.name in _WRITES and name not in _STRAY_FIELDS:
                known = ", ".join(message.DESCRIPTOR.fields_by_name)
                raise _invalid_argument(f"json: unknown field {name[:100]!a}; expected {known}")
            continue
        if field.is_repeated:
            if not isinstance(value, list):
                raise _type_error(value, _LIST)
            _fill_list(getattr(message, field.name), field, value, depth, ops_max)
        elif field.type == FieldDescriptor.TYPE_MESSAGE:
            part = getattr(message, field.name)
            part.SetInParent()
            _fill(part, value, depth + 1, ops_max)
        else:
            setattr(message, field.name, _value(field, value))


def _fill_list(
    target: Any, field: FieldDescriptor, values: list[Any], depth: int, ops_max: int
) -> None:
    for value in values:
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            _fill(target.add(), value, depth + 1, ops_max)
        else:
            target.append(_value(field, value))


@cache
def _fields(descriptor: Descriptor) -> dict[str, FieldDescriptor]:
    """Map both names of each field of a message to the field."""
    return {name: field for field in descriptor.fields for name in (field.json_name, field.name)}


def _value(field: FieldDescriptor, value: Any) -> Any:
    kind = field.type
    if kind == FieldDescriptor.TYPE_BYTES:
        return _bytes(value)
    if kind == FieldDescriptor.TYPE_BOOL:
        if not isinstance(value, bool):
            raise _type_error(value, "bool")
        return value
    if kind == FieldDescriptor.TYPE_STRING:
        if type(value) is not str:
            raise _type_error(value, "string")
        return go_json.without_surrogates(value)
    if kind == FieldDescriptor.TYPE_ENUM:
        return _enum(field, value)
    return _number(value, _GO_INTEGER_TYPES[kind])


def _enum(field: FieldDescriptor, value: Any) -> int:
    assert field.enum_type is not None
    if type(value) is not str:
        return _number(value, _go_name(field.enum_type), "int32")
    named = field.enum_type.values_by_name.get(value)
    if named is None:
        name = _go_name(field.enum_type)
        raise _invalid_argument(
            f'unknown value "{go_json.without_surrogates(value)}" for enum {name}'
        )
    return named.number


@cache
def _go_name(enum: EnumDescriptor) -> str:
    package = enum.file.package
    return f"{package}.{enum.full_name.removeprefix(package + '.').replace('.', '_')}"


def _number(value: Any, name: str, underlying: str = "") -> int:
    """Decode an integer, which may be quoted, of Go type `name`; an enum has `underlying` too."""
    if type(value) is str:
        value = go_json.single_value(value)
        if value is None:
            return 0
    underlying = underlying or name
    bits = 64 if underlying.endswith("64") else 32
    low, high = (0, 1 << bits) if underlying.startswith("u") else (-(1 << bits - 1), 1 << bits - 1)
    if isinstance(value, bool) or not isinstance(value, int) or not low <= value < high:
        error = _type_error(value, name, shows_number=True)
        if isinstance(value, go_json.RawNumber) and _ROUNDED_BY_LUA.fullmatch(value):
            raise _invalid_argument(f"{error.message}: {_LUA_ADVICE}")
        raise error
    return value


def _bytes(value: Any) -> bytes:
    """Decode standard base64 or a list of numbers, as strictly as Go does."""
    if isinstance(value, list):
        return bytes(_octet(octet) for octet in value)
    if type(value) is not str:
        raise _type_error(value, "[]uint8")
    text = value.translate(_WITHOUT_NEWLINES)
    if _BASE64.fullmatch(text) is None:
        raise _invalid_argument(f"illegal base64 data at input byte {_bad_offset(value)}")
    return binascii.a2b_base64(text)


def _octet(value: Any) -> int:
    if type(value) is not int or not 0 <= value < 256:
        raise _type_error(value, "uint8", shows_number=True)
    return value


def _bad_offset(text: str) -> int:
    """Find the byte offset that Go's base64 decoder reports."""
    at, end, in_group = 0, len(text), 0
    while at < end:
        letter = text[at]
        at += 1
        if letter in _ALPHABET:
            in_group = (in_group + 1) % 4
        elif letter == "=":
            if in_group < 2:
                return at - 1
            at = _after_newlines(text, at)
            if in_group == 2:
                if at == end:
                    return end
                if text[at] != "=":
                    return at - 1
                at = _after_newlines(text, at + 1)
            return at
        elif letter not in "\r\n":
            return at - 1
    return end - in_group


def _after_newlines(text: str, at: int) -> int:
    while at < len(text) and text[at] in "\r\n":
        at += 1
    return at
