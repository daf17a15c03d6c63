"""Validate requests by rules that do not depend on any state.

These checks run before a request reaches the log. The common ones are derived from the request's
struct: names are well-formed, numbers are not negative, texts and lists are bounded. An operation's
own rules are in the ``check`` of its `Operation`. `RequestChecks` combines both.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache, partial
from operator import attrgetter
from typing import Any

from msgspec import NODEFAULT, Struct, inspect

from coordinator.api.field_rules import invalid
from coordinator.api.item_limits import list_limit, map_limit
from coordinator.api.registry import Operation
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.consumers import GivenBack

NAME_BYTES_MAX = 256
SHORT = NAME_BYTES_MAX // 4
"""A string of up to this many characters always fits into `NAME_BYTES_MAX` bytes of UTF-8."""
TEXT_BYTES_MAX = 4096
TTL_MS_MAX = 9_000_000_000_000
"""Nine billion seconds, as in etcd."""
INT64_MAX = (1 << 63) - 1

NAMES = ("namespace", "name", "service", "topic", "instance", "owner", "ticket", "pattern")
"""Fields that are validated as names."""
RARE = ("holds", "also")
"""Fields that are usually empty. They are skipped here and validated by the operation's
``check``."""
ANY_TEXT = {(GivenBack, "reason")}
"""Fields that may contain control characters. The SDK puts a handler's exception here, and refusing
it would fail the other messages of the same request."""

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
        raise invalid(field, f"must be at most {NAME_BYTES_MAX} bytes")
    refuse_controls(field, value)


def refuse_controls(field: str, value: str, allowed: str = "") -> None:
    """Check that a text has no control characters but the allowed ones.

    Raises:
        InvalidRequest: It has one.
    """
    if not value.isprintable() and any(
        (ord(c) < 32 or 127 <= ord(c) < 160) and c not in allowed for c in value
    ):
        raise invalid(field, "must not contain control characters")


def check_ttl(field: str, value: int) -> None:
    """Check a time to live: from 1 ms to 9e12 ms.

    Raises:
        InvalidRequest: It is invalid; the error names the field.
    """
    if not 1 <= value <= TTL_MS_MAX:
        raise invalid(field, f"must be from 1 to {TTL_MS_MAX} ms")


def check_between(field: str, value: int, low: int, high: int) -> None:
    """Check that a number is from ``low`` to ``high``, both included.

    Raises:
        InvalidRequest: It is not; the error names the field.
    """
    if not low <= value <= high:
        raise invalid(field, f"must be from {low} to {high}")


def limit_check(limit_max: int) -> Check:
    """Make the check of a request whose ``limit`` must be from 1 to ``limit_max``."""
    return lambda request: check_between("limit", request.limit, 1, limit_max)


def _check_timeout(field: str, value: int | None) -> None:
    if value is not None and not 0 <= value <= TTL_MS_MAX:
        raise invalid(field, f"must be from 0 to {TTL_MS_MAX} ms")


def _check_number(field: str, value: int) -> None:
    if not 0 <= value <= INT64_MAX:
        raise invalid(
            field, "must not be negative" if value < 0 else f"must be at most {INT64_MAX}"
        )


def _check_text(field: str, value: str) -> None:
    if len(value) <= SHORT and value.isprintable():
        return
    if len(value) > TEXT_BYTES_MAX or len(value.encode()) > TEXT_BYTES_MAX:
        raise invalid(field, f"must be at most {TEXT_BYTES_MAX} bytes")
    refuse_controls(field, value, "\t\n")


def _check_list(limit: int, check_item: _Rule | None, field: str, value: list[Any]) -> None:
    if len(value) > limit:
        raise invalid(field, f"must have at most {limit} items")
    if check_item is not None:
        for index, item in enumerate(value):
            check_item(f"{field}[{index}]", item)


def _check_map(limit: int, field: str, value: dict[str, Any]) -> None:
    if len(value) > limit:
        raise invalid(field, f"must have at most {limit} items")
    for key, item in value.items():
        check_name(field, key)
        if type(item) is str:
            _check_text(f"{field}.{key}", item)
        elif type(item) is int:
            _check_number(f"{field}.{key}", item)


class RequestChecks:
    """Builds the one check of each request type, which applies wherever such a request appears.

    A request inside another one, such as a publish in an acknowledgement, is found by the types of
    the outer request's fields. So no operation can forget to validate its parts.

    Args:
        operations: The operations by request type.
    """

    def __init__(self, operations: Mapping[type[Any], Operation]) -> None:
        self._operations = operations

    def of(self, kind: type[Struct]) -> Check | None:
        """Return the check of a struct: its fields, then its operation's own rules, if any."""
        operation = self._operations.get(kind)
        own = None if operation is None else operation.check
        if operation is not None and operation.checks_fields:
            return own
        fields = self.of_fields(kind)
        if own is None:
            return fields

        def both(body: Any) -> None:
            fields(body)
            own(body)

        return both

    def of_fields(self, kind: type[Struct]) -> Check:
        """Build the check that follows from the types of a struct's fields."""
        info = inspect.type_info(kind)
        assert isinstance(info, inspect.StructType)
        rules = [
            (part.name, rule)
            for part in info.fields
            if part.name not in RARE
            and (kind, part.name) not in ANY_TEXT
            and (rule := self._rule(kind, part, part.type)) is not None
        ]
        names = [field for field, rule in rules if rule is check_name]
        texts = names + [
            field for field, rule in rules if rule in (_check_optional_name, _check_text)
        ]
        # Most optional fields are empty or 0, which only the rule of a time to live refuses.
        optional = {
            part.name for part in info.fields if not (part.required or part.name.endswith("ttl_ms"))
        }
        every = [(field, rule, field in optional) for field, rule in rules]
        others = [each for each in every if each[0] not in texts]
        if len(texts) < 2:
            return partial(_check_each, every)
        name_count, texts_of = len(names), attrgetter(*texts)
        # If all the other fields are optional, one test also shows that none of them is set.
        may_skip = len(others) > 1 and all(may_be_empty for _, _, may_be_empty in others)
        others_of = attrgetter(*(field for field, _, _ in others)) if may_skip else None

        def check(body: Any) -> None:
            values: tuple[str, ...] = texts_of(body)
            # Fast path: nearly all texts are short and printable, which one test shows for all.
            joined = "".join(values)
            is_short = len(joined) <= SHORT or max(map(len, values)) <= SHORT
            is_plain = is_short and joined.isprintable() and "" not in values[:name_count]
            if not is_plain or others_of is None or any(others_of(body)):
                _check_each(others if is_plain else every, body)

        return check

    def _rule(self, kind: type[Struct], part: inspect.Field, info: inspect.Type) -> _Rule | None:
        """Return the rule for a field's value, or for the items of its list, by their type."""
        if isinstance(info, inspect.Metadata):
            return self._rule(kind, part, info.type)
        if isinstance(info, inspect.UnionType):
            options = [option for option in info.types if not isinstance(option, inspect.NoneType)]
            assert len(options) == 1, f"{part.name}: a union needs `checks_fields`"
            inner = self._rule(kind, part, options[0])
            return inner and (lambda field, value: None if value is None else inner(field, value))
        if isinstance(info, inspect.StructType):
            check = self.of(info.cls)
            return check and partial(check_part, check)
        if isinstance(info, inspect.ListType):
            is_text = isinstance(info.item_type, inspect.StrType)
            check_item = _check_text if is_text else self._rule(kind, part, info.item_type)
            return partial(_check_list, list_limit(kind, part.name), check_item)
        if isinstance(info, inspect.DictType):
            return partial(_check_map, map_limit(kind, part.name))
        return _scalar_rule(part, info)


@cache
def check_struct(kind: type[Struct]) -> Check:
    """Return the field checks of a struct that contains no other request."""
    return RequestChecks({}).of_fields(kind)


def check_part(check: Check, field: str, value: Any, **details: Any) -> None:
    """Check a part of a request; an error names the part's field by its whole path."""
    try:
        check(value)
    except InvalidRequest as error:
        inner = error.details.get("field", "")
        # etcd's texts do not begin with the field, and clients compare them.
        message = f"{field}.{error.message}" if error.message.startswith(inner) else error.message
        details["field"] = f"{field}.{inner}"
        raise type(error)(message, **error.details | details) from None


def _check_each(rules: list[tuple[str, _Rule, bool]], body: Any) -> None:
    for field, rule, may_be_empty in rules:
        if (value := getattr(body, field)) or not may_be_empty:
            rule(field, value)


def _scalar_rule(part: inspect.Field, info: inspect.Type) -> _Rule | None:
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
    return None
