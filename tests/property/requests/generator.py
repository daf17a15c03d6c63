"""Generates valid requests from their structs; it has no list of operations.

Validity comes from the member's own checks: a field that they refuse is drawn again, often from the
numbers and words in the error, which are the rule's bounds and choices. Requests reach deep states
because they copy equally named fields from earlier requests and answers, such as a lock's token.
"""

import random
import re
import sys
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any

from msgspec import Struct, inspect

from coordinator.api.checks import NAMES
from coordinator_sdk.errors import InvalidRequest
from tests.property.requests import values

ATTEMPTS = 60
NESTING_MAX = 3
Facts = dict[str, Any]


class RequestGenerator:
    """Draws requests, and learns from the answers.

    Args:
        rng: The only source of randomness.
        clock: Returns the member's Unix time in milliseconds, and its revision.
    """

    def __init__(self, rng: random.Random, clock: Callable[[], tuple[int, int]]) -> None:
        self._rng = rng
        self._clock = clock
        self._exchanges: dict[str, deque[Facts]] = defaultdict(lambda: deque(maxlen=12))
        """The fields of recent successful changes and their answers, by family of operations."""
        self._latest: dict[str, deque[Any]] = defaultdict(lambda: deque(maxlen=3))
        """Recent values in answers, by field."""
        self._oddness = 0.0
        """How likely each value of the current request is to be an awkward one."""
        self._optional_share = 0.0
        """How likely each of its optional fields is to be set."""

    def learn(self, request: Struct, result: object) -> None:
        """Remember a request that has succeeded."""
        answered = dict(_fields(result))
        asked = {name: value for name, value in _fields(request) if value}
        if type(request).is_change:  # type: ignore[attr-defined]
            self._exchanges[family_of(type(request))].append(answered | asked)
        for name, value in answered.items():
            if value and value not in self._latest[name]:
                self._latest[name].append(value)

    def valid(self, kind: type[Struct], check: Callable[[Any], None]) -> Struct | None:
        """Return a request that passes a check; None if none was found."""
        rng = self._rng
        self._oddness = rng.choice((0.0, 0.0, 0.0, 0.05, 0.15, 0.5))
        self._optional_share = rng.choice((0.05, 0.3, 0.6))
        facts = self._facts_for(kind) if rng.random() < 0.85 else {}
        request = self._struct(kind, facts, 0)
        for _ in range(ATTEMPTS):
            try:
                check(request)
                return request
            except InvalidRequest as error:
                request = self._corrected(request, error, facts)
        return None

    def _facts_for(self, kind: type[Struct]) -> Facts:
        """Choose a recent exchange, preferably one that has all the required fields."""
        exchanges = list(self._exchanges[family_of(kind)])
        required = {part.name for part in _info(kind).fields if part.required}
        weights = [
            8 ** sum(bool(each.get(name)) for name in required) * (1 + at)
            for at, each in enumerate(exchanges)
        ]
        return self._rng.choices(exchanges, weights)[0] if exchanges else {}

    def _corrected(self, request: Struct, error: InvalidRequest, facts: Facts) -> Struct:
        """Draw the field again that an error names, or now and then the whole request."""
        rng = self._rng
        name = re.split(r"[.\[]", error.details.get("field", ""))[0]
        part = next((each for each in _info(type(request)).fields if each.name == name), None)
        if part is None or rng.random() < 0.1:
            return self._struct(type(request), facts, 0)
        rule, former = error.message.partition(": ")[2], getattr(request, name)
        hints: list[Any] = []
        if type(former) is int:
            hints = [int(number) for number in re.findall(r"\d+", rule.replace(",", ""))]
        elif type(former) is str:
            hints = re.findall(r"\w[\w.:]*", rule)
        is_hinted = hints and rng.random() < 0.6
        setattr(request, name, rng.choice(hints) if is_hinted else self._field(part, request, 0))
        return request

    def _struct(self, kind: type[Struct], facts: Facts, depth: int) -> Struct:
        rng, fields = self._rng, {}
        for part in _info(kind).fields:
            fact = facts.get(part.name)
            is_copied = rng.random() < (0.97 - self._oddness / 2 if part.required else 0.3)
            if is_copied and _fits(fact, part.type):
                fields[part.name] = fact
            elif part.required or rng.random() < self._optional_share:
                fields[part.name] = self._value(part.name, part.type, kind, facts, depth)
        if {"every", "zone"} <= set(kind.__struct_fields__) and rng.random() >= self._oddness:
            fields["every"], fields["zone"] = values.timetable(rng)
        return kind(**fields)

    def _field(self, part: inspect.Field, request: Struct, depth: int) -> Any:
        return self._value(part.name, part.type, type(request), {}, depth)

    def _value(self, name: str, info: inspect.Type, kind: type, facts: Facts, depth: int) -> Any:
        rng = self._rng
        is_odd = rng.random() < self._oddness
        if isinstance(info, inspect.Metadata):
            return self._value(name, info.type, kind, facts, depth)
        if isinstance(info, inspect.UnionType):
            return self._value(name, rng.choice(info.types), kind, facts, depth)
        if isinstance(info, inspect.StructType):
            if rng.random() < 0.5 and self._exchanges:  # Such as the guard of another domain.
                others = rng.choice(list(self._exchanges.values()))
                facts = rng.choice(others) if others else facts
            return self._struct(info.cls, facts, depth + 1)
        if isinstance(info, inspect.ListType | inspect.DictType):
            return self._collection(name, info, kind, facts, depth)
        latest = [each for each in self._latest.get(name, ()) if _fits(each, info)]
        if latest and not is_odd and rng.random() < (0.2 if name in NAMES else 0.8):
            return rng.choice(latest)
        if isinstance(info, inspect.IntType):
            return self._number(name, is_odd=is_odd)
        if isinstance(info, inspect.StrType):
            return self._text(name, kind, is_odd=is_odd)
        if isinstance(info, inspect.BytesType):
            if is_odd and rng.random() < 0.2:
                return b"x" * rng.choice(values.SIZES)
            return rng.choice(values.ODD_BYTES if is_odd else values.KEYS)
        if isinstance(info, inspect.BoolType):
            return rng.random() < 0.5
        assert isinstance(info, inspect.NoneType), f"{kind.__name__}.{name}: no values for {info}"
        return None

    def _collection(self, name: str, info: Any, kind: type, facts: Facts, depth: int) -> Any:
        rng = self._rng
        is_long = depth == 0 and rng.random() < self._oddness / 4
        count = rng.choice((32, 64, 100, 128) if is_long else (0, 1, 1, 2, 3))
        count = 0 if depth >= NESTING_MAX else count
        depth = NESTING_MAX - 1 if is_long else depth
        singular = name.removesuffix("s")
        if isinstance(info, inspect.ListType):
            return [self._value(singular, info.item_type, kind, facts, depth) for _ in range(count)]
        return {
            self._text(singular, kind, is_odd=rng.random() < self._oddness)
            + str(number or ""): self._value(singular, info.value_type, kind, facts, depth)
            for number in range(count)
        }

    def _number(self, name: str, *, is_odd: bool) -> int:
        rng = self._rng
        wall_ms, revision = self._clock()
        if is_odd:
            return rng.choice(values.ODD_NUMBERS)
        if name.endswith("_ms"):
            duration_ms = rng.choice(values.DURATIONS_MS)
            return rng.choice((duration_ms,) * 4 + (wall_ms + duration_ms, wall_ms - duration_ms))
        if "revision" in name:
            return rng.choice(
                (
                    revision,
                    revision + 1,
                    rng.randint(0, revision),
                    max(0, revision - rng.randrange(100)),
                )
            )
        return rng.choice(values.NUMBERS)

    def _text(self, name: str, kind: type, *, is_odd: bool) -> str:
        if is_odd:
            return self._rng.choice(values.ODD_TEXTS)
        if name == "namespace":
            return "default"
        if name == "pattern":
            return self._rng.choice((">", ">", ">", *values.NAMES))
        words = _constants(kind.__module__)
        is_choice = words and name not in NAMES and self._rng.random() < 0.5
        return self._rng.choice(words if is_choice else values.NAMES)


@cache
def _info(kind: type[Struct]) -> inspect.StructType:
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    return info


@cache
def _constants(module: str) -> list[str]:
    """Return the text constants of a protocol module: the choices of its fields."""
    constants = [value for name, value in vars(sys.modules[module]).items() if name.isupper()]
    texts = [each for value in constants for each in (value if type(value) is tuple else [value])]
    return sorted({each for each in texts if type(each) is str})


def family_of(kind: type[Struct]) -> str:
    """Return the first word of an operation's tag, such as ``locks``."""
    return str(kind.__struct_config__.tag).partition(".")[0]


def _fields(value: object) -> Iterator[tuple[str, Any]]:
    """Yield the scalar fields of a struct, after those of the first struct in each field."""
    if isinstance(value, list) and value:
        yield from _fields(value[0])
    elif isinstance(value, Struct):
        named = [(name, getattr(value, name)) for name in value.__struct_fields__]
        for _, inner in named:
            yield from _fields(inner)
        yield from (each for each in named if type(each[1]) in (int, str, bytes))


def _fits(value: object, info: inspect.Type) -> bool:
    if isinstance(info, inspect.Metadata):
        return _fits(value, info.type)
    kinds = {int: inspect.IntType, str: inspect.StrType, bytes: inspect.BytesType}
    return kinds.get(type(value)) is type(info)
