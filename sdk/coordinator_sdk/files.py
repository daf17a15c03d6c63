"""Read text as editors and shells save it: with a byte-order mark, in UTF-16, with CRLF.

All text files and lines of standard input are read through this module.
"""

from __future__ import annotations

import codecs
import re
from typing import TYPE_CHECKING, BinaryIO, Final

if TYPE_CHECKING:
    import os
    from collections.abc import Iterator

_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_INVISIBLE: Final = (
    (re.compile("[\xa0\u202f]"), "a no-break space: replace it with an ordinary space"),
    (re.compile("\r(?!\n)"), "a lone carriage return (CR): save it with LF or CRLF line endings"),
    (re.compile("[\u200b\ufeff]"), "a zero-width space or a second byte-order mark: remove it"),
)


def encoding_of(data: bytes | bytearray) -> tuple[str, int]:
    """Detect the encoding from the first bytes; return it and the length of its byte-order mark.

    Text contains no NUL, so a zero among the first two bytes is half of a UTF-16 character.
    """
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return encoding, len(mark)
    first = bytes(data[:2])
    if len(first) == 2 and first.count(0) == 1:
        return "utf-16-be" if first[0] == 0 else "utf-16-le", 0
    return "utf-8", 0


def text_of(data: bytes | bytearray) -> str:
    """Decode text.

    Raises:
        ValueError: The text is neither UTF-8 nor UTF-16.
    """
    return _decode(data, "strict")


def _decode(data: bytes | bytearray, utf8_errors: str) -> str:
    """Decode text, with an error handler for invalid UTF-8."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        raise ValueError("is UTF-32: save it as UTF-8")
    encoding, mark_bytes = encoding_of(data)
    try:
        return data[mark_bytes:].decode(encoding, utf8_errors if encoding == "utf-8" else "strict")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, mark_bytes + error.start) + 1
        raise ValueError(f"line {line} is not {encoding.upper()}: save it as UTF-8") from None


def _utf8_of(data: bytes) -> bytes:
    """Convert text to UTF-8 without a byte-order mark; other 8-bit encodings stay as they are.

    Raises:
        ValueError: It is malformed UTF-16, or UTF-32.
    """
    return _decode(data, "surrogateescape").encode("utf-8", "surrogateescape")


def _explain(error: object, text: str) -> str:
    """Describe a syntax error in a text, and name invisible characters that may be its cause."""
    message = str(error)
    mentioned = {int(number) for number in re.findall(r"line (\d+)", message)}
    lines = re.findall(r"[^\n]*\n|[^\n]+", text)
    for pattern, cause in _INVISIBLE:
        numbers = [number for number, line in enumerate(lines, 1) if pattern.search(line)]
        if numbers:
            where = f"line {min(mentioned.intersection(numbers) or numbers)}"
            message += f"; {where if len(lines) > 1 else 'it'} contains {cause}"
    return message


def read_text(path: str | os.PathLike[str]) -> str:
    """Read a text file.

    Raises:
        OSError: The file cannot be read.
        ValueError: The text is neither UTF-8 nor UTF-16.
    """
    with open(path, "rb") as file:
        return text_of(file.read())


def read_secret(path: str | os.PathLike[str]) -> str:
    """Read a file that holds only a secret, without the trailing newline.

    Raises:
        OSError: The file cannot be read.
        ValueError: The text is neither UTF-8 nor UTF-16, or empty.
    """
    secret = read_text(path).rstrip("\r\n")
    if not secret:
        raise ValueError("is empty")
    return secret


def ends_line(data: bytes | bytearray) -> bool:
    """Whether the bytes read so far end with a newline in their encoding."""
    encoding, mark_bytes = encoding_of(data)
    end = "\n".encode(encoding)
    return (len(data) - mark_bytes) % len(end) == 0 and data.endswith(end)


class LineDecoder:
    """Decodes lines incrementally from chunks of bytes.

    Invalid UTF-8 is passed on as surrogates, as in command-line arguments.
    """

    def __init__(self) -> None:
        self._decoder: codecs.IncrementalDecoder | None = None
        self._rest = ""

    def feed(self, data: bytes, *, is_last: bool = False) -> list[str]:
        """Add bytes; return the lines that they complete, without line endings."""
        if self._decoder is None:
            encoding, mark_bytes = encoding_of(data)
            errors = "surrogateescape" if encoding == "utf-8" else "replace"
            self._decoder = codecs.getincrementaldecoder(encoding)(errors)
            data = data[mark_bytes:]
        *lines, self._rest = (self._rest + self._decoder.decode(data, is_last)).split("\n")
        if is_last and self._rest:
            lines.append(self._rest)
            self._rest = ""
        return [line.removesuffix("\r") for line in lines]


def lines_of(file: BinaryIO) -> Iterator[str]:
    """Yield the lines of a file as they arrive, without line endings."""
    decoder = LineDecoder()
    while data := file.readline():
        yield from decoder.feed(data)
    yield from decoder.feed(b"", is_last=True)
