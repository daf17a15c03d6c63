"""Parse JSON as Go does for etcd's gateway. Pure.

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


class RawNumber(str):
    """The source text of a number that is a float, or too long to be an integer."""

    __slots__ = ()


class MalformedJson(ValueError):
    """The text is not valid JSON."""


def _integer(text: str) -> int | RawNumber:
    return int(text) if len(text) <= _DIGITS_MAX else RawNumber(text)


def _constant(text: str) -> Any:
    raise MalformedJson(f"invalid JSON: {text} is not a number")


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
    value, at = _next(text, _after_space(text, 0))
    if _after_space(text, at) < len(text):
        raise MalformedJson("invalid JSON: more text follows the value")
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
        raise MalformedJson(f"invalid JSON: {error}") from None
    except RecursionError:
        raise MalformedJson("invalid JSON: it is nested too deeply") from None
