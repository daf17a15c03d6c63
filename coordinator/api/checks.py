"""Validate requests by rules that do not depend on any state.

These checks run before a request reaches the log. The common ones are derived from the request's
struct: names are well-formed, numbers are not negative, texts and lists are bounded. An operation's
own rules are in the ``check`` of its `Operation`.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, partial
from operator import attrgetter
from typing import Any

from msgspec import NODEFAULT, Struct, inspect

from coordinator.api.field_rules import invalid
from coordinator_sdk.errors import InvalidRequest

NAME_BYTES_MAX = 256
SHORT = NAME_BYTES_MAX // 4
"""A string of up to this many characters always fits into `NAME_BYTES_MAX` bytes of UTF-8."""
TEXT_BYTES_MAX = 4096
LIST_MAX = 1024
MAP_MAX = 256
POSITIONS_MAX = 65_536
"""Entries in the map ``after``: the topics that one subscription may resume from."""
TTL_MS_MAX = 9_000_000_000_000
"""Nine billion seconds, as in etcd."""
INT64_MAX = (1 << 63) - 1

NAMES = ("namespace", "name", "service", "topic", "instance", "owner", "ticket", "pattern")
"""Fields that are validated as names."""
RARE = ("holds", "also")
"""Fields that are usually empty. They are skipped here and validated by the operation's
``check``."""

Check = Callable[[Any], None]
_Rule = Callable[[str, Any], None]


def check_name(field: str, value: str) -> None:
    """Check a name: 1 to 256 bytes of UTF-8 without control characters.

    Raises:
        InvalidRequest: It is invalid; the error names the field.
    """
    if not value:
        raise invalid(field, "must not be empty")
    if len(value) > SHORT or not value.isprintable():
        _check_optional_name(field, value)


def _check_optional_name(field: str, value: str) -> None:
    if len(value) <= SHORT and value.isprintable():
        return  # The common case.
    if len(value) > NAME_BYTES_MAX or len(value.encode()) > NAME_BYTES_MAX:
        raise invalid(field, f"at most {NAME_BYTES_MAX} bytes")
    refuse_controls(field, value)


def refuse_controls(field: str, value: str, allowed: str = "") -> None:
    """Check that a text has no control characters but the allowed ones.

    Raises:
        InvalidRequest: It has one.
    """
    if not value.isprintable() and any(
        (ord(c) < 32 or 127 <= ord(c) < 160) and c not in allowed for c in value
    ):
        raise invalid(field, "no control characters")


def check_ttl(field: str, value: int) -> None:
    """Check a time to live: from 1 ms to 9e12 ms.

    Raises:
        InvalidRequest: It is invalid; the error names the field.
    """
    if not 1 <= value <= TTL_MS_MAX:
        raise invalid(field, f"from 1 to {TTL_MS_MAX} ms")


def check_between(field: str, value: int, low: int, high: int) -> None:
    """Check that a number is from ``low`` to ``high``, both included.

    Raises:
        InvalidRequest: It is not; the error names the field.
    """
    if not low <= value <= high:
        raise invalid(field, f"from {low} to {high}")


def limit_check(limit_max: int) -> Check:
    """Make the check of a request whose ``limit`` must be from 1 to ``limit_max``."""
    return lambda request: check_between("limit", request.limit, 1, limit_max)


def _check_timeout(field: str, value: int | None) -> None:
    if value is not None and not 0 <= value <= TTL_MS_MAX:
        raise invalid(field, f"from 0 to {TTL_MS_MAX} ms")


def _check_number(field: str, value: int) -> None:
    if not 0 <= value <= INT64_MAX:
        raise invalid(field, "must not be negative")


def _check_text(field: str, value: str) -> None:
    if len(value) <= SHORT and value.isprintable():
        return
    if len(value) > TEXT_BYTES_MAX or len(value.encode()) > TEXT_BYTES_MAX:
        raise invalid(field, f"at most {TEXT_BYTES_MAX} bytes")
    refuse_controls(field, value, "\t\n")


def _check_list(field: str, value: list[Any]) -> None:
    if len(value) > LIST_MAX:
        raise invalid(field, f"at most {LIST_MAX} of them")
    for index, item in enumerate(value):
        if type(item) is str:
            _check_text(f"{field}[{index}]", item)


def _check_map(field: str, value: dict[str, Any]) -> None:
    limit = POSITIONS_MAX if field == "after" else MAP_MAX
    if len(value) > limit:
        raise invalid(field, f"at most {limit} of them")
    for key, item in value.items():
        check_name(field, key)
        if type(item) is str:
            _check_text(f"{field}.{key}", item)
        elif type(item) is int:
            _check_number(f"{field}.{key}", item)


@cache
def check_struct(kind: type[Struct]) -> Check:
    """Build the validator of a request type from the types of its fields."""
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    rules = [
        (part.name, rule)
        for part in info.fields
        if part.name not in RARE and (rule := _rule(part)) is not None
    ]
    names = [field for field, rule in rules if rule is check_name]
    texts = names + [field for field, rule in rules if rule in (_check_optional_name, _check_text)]
    others = [(field, rule) for field, rule in rules if field not in texts]
    if len(texts) < 2:
        return partial(_check_each, rules)
    name_count, texts_of = len(names), attrgetter(*texts)

    def check(body: Any) -> None:
        values: tuple[str, ...] = texts_of(body)
        # Fast path: nearly all texts are short and printable, which one test shows for all of them.
        is_plain = max(map(len, values)) <= SHORT and "".join(values).isprintable()
        _check_each(others if is_plain and "" not in values[:name_count] else rules, body)

    return check


def _check_each(rules: list[tuple[str, _Rule]], body: Any) -> None:
    for field, rule in rules:
        rule(field, getattr(body, field))


def _rule(part: inspect.Field) -> _Rule | None:
    info, is_optional = part.type, False
    if isinstance(info, inspect.UnionType):
        options = [option for option in info.types if not isinstance(option, inspect.NoneType)]
        is_optional = len(options) < len(info.types)
        info = options[0] if len(options) == 1 else info
    rule = _plain_rule(part, info)
    if rule is None or not is_optional:
        return rule
    inner = rule
    return lambda field, value: None if value is None else inner(field, value)


def _plain_rule(part: inspect.Field, info: inspect.Type) -> _Rule | None:
    if isinstance(info, inspect.Metadata):
        info = info.type
    if part.name.endswith("ttl_ms"):
        return check_ttl
    if part.name.endswith("timeout_ms"):
        return _check_timeout
    if isinstance(info, inspect.IntType):
        return _check_number
    if isinstance(info, inspect.StrType):
        if part.name in NAMES:
            return check_name if part.default is NODEFAULT else _check_optional_name
        return _check_text
    if isinstance(info, inspect.ListType):
        return _check_list
    if isinstance(info, inspect.DictType):
        return _check_map
    if isinstance(info, inspect.StructType):
        inner = check_struct(info.cls)
        return lambda field, value: _check_nested(field, inner, value)
    return None


def _check_nested(field: str, check: Check, value: Any) -> None:
    try:
        check(value)
    except InvalidRequest as error:
        path = f"{field}.{error.details.get('field', '')}"
        raise InvalidRequest(f"{field}.{error.message}", field=path) from None
