"""Parse the path and the parameters of a request to ``/v2/keys``."""

from __future__ import annotations

import codecs
import re
from typing import Final

from msgspec import Struct

from coordinator.api.checks import TTL_MS_MAX
from coordinator.compat.etcd_v2.responses import Problem, V2Error

DEPTH_MAX: Final = 64
PATH_BYTES_MAX: Final = 4096
FIELDS_MAX: Final = 100
TTL_SECONDS_MAX: Final = TTL_MS_MAX // 1000

_BAD_ESCAPE: Final = re.compile(rb"%(?![0-9a-fA-F]{2}).{0,2}", re.DOTALL)
_TRUE: Final = frozenset(("1", "t", "T", "true", "True", "TRUE"))
_FALSE: Final = frozenset(("0", "f", "F", "false", "False", "FALSE"))


class Form(Struct, gc=False):
    """A valid request. Its ``path`` is like ``/a/b``, or empty for the root."""

    method: str
    path: str
    value: str = ""
    ttl: int | None = None
    prev_value: str = ""
    prev_index: int = 0
    prev_exist: bool | None = None
    wait_index: int = 0
    recursive: bool = False
    dir: bool = False
    wait: bool = False
    stream: bool = False
    quorum: bool = False
    refresh: bool = False
    no_value: bool = False

    @property
    def compares(self) -> bool:
        """Whether the request states the node's previous value or index."""
        return bool(self.prev_value or self.prev_index)


def parse(method: str, path: str, query: bytes, body: bytes) -> Form:
    """Validate a request; a field of the body overrides that of the query.

    Raises:
        V2Error: It names the invalid field.
    """
    check_path(path)
    fields = _fields(query) | _fields(body)
    form = Form(method, path, fields.pop("value", ""))
    if not fields:
        return form
    form.prev_index = _number(fields, "prevIndex", Problem.BAD_INDEX)
    form.wait_index = _number(fields, "waitIndex", Problem.BAD_INDEX)
    form.recursive = _switch(fields, "recursive")
    _switch(fields, "sorted")  # Lists are always sorted.
    form.wait = _switch(fields, "wait")
    form.dir = _switch(fields, "dir")
    form.quorum = _switch(fields, "quorum")
    form.stream = _switch(fields, "stream")
    if form.wait and method != "GET":
        raise V2Error(Problem.BAD_FIELD, '"wait" can only be used with GET requests')
    if fields.get("prevValue") == "":
        raise V2Error(Problem.EMPTY_PREVIOUS, '"prevValue" cannot be empty')
    form.prev_value = fields.get("prevValue", "")
    form.no_value = _switch(fields, "noValueOnSuccess")
    if fields.get("ttl"):
        form.ttl = _number(fields, "ttl", Problem.BAD_TTL)
        if form.ttl > TTL_SECONDS_MAX:
            raise V2Error(Problem.BAD_FIELD, f"ttl: must be at most {TTL_SECONDS_MAX} seconds")
    if "prevExist" in fields:
        form.prev_exist = _switch(fields, "prevExist", quote="")
    form.refresh = _switch(fields, "refresh", quote="")
    if form.refresh and form.value:
        raise V2Error(Problem.REFRESH_WITH_VALUE, "A value was provided on a refresh")
    if form.refresh and form.ttl is None:
        raise V2Error(Problem.REFRESH_WITHOUT_TTL, "No TTL value set")
    return form


def check_path(path: str) -> None:
    """Raise `V2Error` for a path that is too deep or too long."""
    if path.count("/") > DEPTH_MAX or len(path.encode()) > PATH_BYTES_MAX:
        rule = f"key: can have at most {DEPTH_MAX} levels and {PATH_BYTES_MAX} bytes"
        raise V2Error(Problem.BAD_FIELD, rule)
    if "\ufffd" in path:  # All invalid bytes are decoded to this, so different keys would collide.
        raise V2Error(Problem.BAD_FIELD, "key: must be valid UTF-8, without U+FFFD")


def _fields(encoded: bytes) -> dict[str, str]:
    fields: dict[str, str] = {}
    if not encoded:
        return fields
    if b";" in encoded:
        raise V2Error(Problem.BAD_FORM, "invalid semicolon separator in query")
    pairs = encoded.split(b"&", FIELDS_MAX)
    if len(pairs) > FIELDS_MAX:
        raise V2Error(Problem.BAD_FORM, f"a form can have at most {FIELDS_MAX} fields")
    for pair in pairs:
        name, _, value = pair.partition(b"=")
        fields.setdefault(_unquoted(name), _unquoted(value))
    return fields


def _unquoted(text: bytes) -> str:
    """Decode a field; `urllib.parse.unquote` would block the member for long on a large one."""
    text = text.replace(b"+", b" ")
    if b"%" in text:
        escaped = text.replace(b"\\", b"\\\\").replace(b"%", b"\\x")
        try:
            text = codecs.decode(escaped, "unicode_escape").encode("latin-1")
        except UnicodeDecodeError:
            escape = next(_BAD_ESCAPE.finditer(text))[0].decode(errors="replace")
            raise V2Error(Problem.BAD_FORM, f'invalid URL escape "{escape}"') from None
    return text.decode(errors="replace")


def _number(fields: dict[str, str], name: str, problem: Problem) -> int:
    if (text := fields.get(name)) is None:
        return 0
    if not (len(text) <= 20 and text.isascii() and text.isdigit() and int(text) < 1 << 64):
        raise V2Error(problem, f'invalid value for "{name}"')
    return int(text)


def _switch(fields: dict[str, str], name: str, quote: str = '"') -> bool:
    text = fields.get(name, "false")
    if text not in _FALSE and text not in _TRUE:
        raise V2Error(Problem.BAD_FIELD, f"invalid value for {quote}{name}{quote}")
    return text in _TRUE
