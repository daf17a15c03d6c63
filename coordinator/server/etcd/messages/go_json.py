"""Parse JSON as Go does for etcd's gateway, with Go's error messages. Pure.

As with Go's decoder, several values may follow each other; a unary call reads only the first.
Invalid UTF-8 and lone surrogates become U+FFFD.
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

_SPACE: Final = re.compile(r"[ \t\r\n]*")
_DIGITS_MAX: Final = 25
"""More digits than any 64-bit number has."""
_VALUE: Final = "looking for beginning of value"
_CONTEXTS: Final = {
    "Expecting value": _VALUE,
    "Expecting property name enclosed in double quotes": "looking for beginning of object key "
    "string",
    "Expecting ':' delimiter": "after object key",
    "Expecting ',' delimiter": "after object key:value pair",
    "Invalid control character at": "in string literal",
    "Invalid \\escape": "in string escape code",
    "Invalid \\uXXXX escape": "in \\u hexadecimal character escape",
}


class RawNumber(str):
    """The source text of a number that is a float, or too long to be an integer."""

    __slots__ = ()


class MalformedJson(ValueError):
    """The text is not valid JSON."""


class _Constant(Exception):
    """NaN or an infinity."""


def _integer(text: str) -> int | RawNumber:
    return int(text) if len(text) <= _DIGITS_MAX else RawNumber(text)


def _constant(text: str) -> Any:
    raise _Constant(text)


_decoder = json.JSONDecoder(parse_float=RawNumber, parse_int=_integer, parse_constant=_constant)


def values(body: bytes) -> Iterator[Any]:
    """Yield the JSON values of a body, one after the other.

    Raises:
        MalformedJson: The next value is invalid or truncated.
    """
    text = body.decode(errors="replace")
    at = _after_space(text, 0)
    while at < len(text):
        value, at = _next(text, at)
        yield value
        at = _after_space(text, at)


def single_value(text: str) -> Any:
    """Decode a text that holds exactly one JSON value.

    Raises:
        MalformedJson: The text is invalid, or has no value or several.
    """
    at = _after_space(text, 0)
    if at == len(text):
        raise MalformedJson("unexpected end of JSON input")
    value, at = _next(text, at)
    at = _after_space(text, at)
    if at < len(text):
        raise MalformedJson(_invalid(text[at], "after top-level value"))
    return value


def without_surrogates(text: str) -> str:
    """Replace lone surrogates, which no encoding can represent."""
    if text.isascii():
        return text
    return text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "replace")


def _after_space(text: str, at: int) -> int:
    match = _SPACE.match(text, at)
    return match.end() if match is not None else at


def _next(text: str, at: int) -> tuple[Any, int]:
    try:
        return _decoder.raw_decode(text, at)
    except json.JSONDecodeError as error:
        raise MalformedJson(_syntax_error(error)) from None
    except RecursionError:
        raise MalformedJson("exceeded max depth") from None
    except _Constant as error:
        raise MalformedJson(
            f"invalid character {str(error)[0]!r} looking for beginning of value"
        ) from None


def _syntax_error(error: json.JSONDecodeError) -> str:
    """Return Go's message for a syntax error."""
    if error.pos >= len(error.doc) or error.msg.startswith("Unterminated"):
        return "unexpected EOF"
    return _invalid(error.doc[error.pos], _CONTEXTS.get(error.msg, "in a value"))


def _invalid(character: str, context: str) -> str:
    shown = "'\\''" if character == "'" else f"'{character}'" if character == '"' else ""
    return f"invalid character {shown or repr(character)} {context}"
