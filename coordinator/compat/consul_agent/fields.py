"""Read JSON objects and durations in the forms that Consul's clients send."""

from __future__ import annotations

from typing import Any, TypeVar

import msgspec

from coordinator.compat.consul_agent.errors import Refusal, unsupported
from coordinator.durations import parse_seconds

T = TypeVar("T")


def parse_duration(text: str, name: str) -> float:
    """Convert a duration such as ``1m30s`` to seconds.

    Raises:
        Refusal: It is malformed or negative.
    """
    try:
        return parse_seconds(text)
    except ValueError:
        raise Refusal(f"{name}: expected a duration such as 10s, got {text[:50]!r}") from None


def is_blank(value: object) -> bool:
    """Return whether a value asks for nothing; typed clients send such values for unset fields."""
    return all(map(is_blank, value.values())) if isinstance(value, dict) else not value


class Fields:
    """The fields of a JSON object, whose names may come in any case and with underscores.

    Raises:
        Refusal: The value is not an object, or a field that is taken has the wrong type.
    """

    def __init__(self, value: object, what: str) -> None:
        if not isinstance(value, dict):
            raise Refusal(f"{what}: expected a JSON object")
        self._what = what
        self._left: dict[str, tuple[str, Any]] = {
            name.lower().replace("_", ""): (name, item)
            for name, item in value.items()
            if item is not None
        }

    def take(self, name: str, kind: type[T], default: T) -> T:
        """Remove a field and return its value."""
        _, value = self._left.pop(name.lower(), (name, default))
        try:
            return msgspec.convert(value, kind)
        except msgspec.ValidationError as error:
            raise Refusal(f"{name}: {error}") from None

    def text(self, name: str) -> str:
        """Take a string; empty by default."""
        return self.take(name, str, "")

    def count(self, name: str, default: int = 0) -> int:
        """Take an integer from 0 to 65535."""
        value = self.take(name, int, default)
        if not 0 <= value <= 0xFFFF:
            raise Refusal(f"{name}: expected a number from 0 to 65535")
        return value

    def seconds(self, name: str) -> float:
        """Take a duration, given as text or in nanoseconds; 0 by default."""
        _, value = self._left.pop(name.lower(), (name, ""))
        return parse_duration(f"{value}ns" if type(value) is int else str(value or 0), name)

    def refuse_rest(self) -> None:
        """Refuse any field that asks for something and has not been taken."""
        for name, value in self._left.values():
            if not is_blank(value):
                raise unsupported(f"the field {name[:50]!r} of {self._what}")
