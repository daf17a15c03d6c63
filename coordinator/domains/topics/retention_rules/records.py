"""The stored retention rules, and which of them applies to a topic. Pure.

One record, ``(ns, topics, rules, "")``, lists the rules of a namespace in order of precedence.

Patterns are compared part by part from the left. A literal part takes precedence over ``*``, which
takes precedence over ``>``.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import Patterns
from coordinator.wire import systemkey
from coordinator_sdk.protocol.topics import RetentionRule

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.state.domain import DomainTxn, Records

KIND: Final = "rules"
_WILDCARD_RANKS: Final = {"*": 1, ">": 2}

_decode = msgspec.msgpack.Decoder(list[RetentionRule]).decode


@lru_cache(maxsize=256)
def key(namespace: str) -> bytes:
    """Return the key of a namespace's rules."""
    return systemkey.pack(namespace, model.DOMAIN, KIND, "")


def read(records: Records, namespace: str) -> dict[str, RetentionRule]:
    """Return the rules of a namespace by pattern, in order of precedence."""
    stored = records.get(key(namespace))
    return {} if stored is None else {rule.pattern: rule for rule in _decode(stored.value)}


def write(txn: DomainTxn, namespace: str, rules: Iterable[RetentionRule]) -> None:
    """Replace the rules of a namespace."""
    if ordered := sorted(rules, key=_precedence):
        txn.put(key(namespace), model.encode(ordered))
    else:
        txn.delete(key(namespace))


def _precedence(rule: RetentionRule) -> list[tuple[int, str]]:
    return [(_WILDCARD_RANKS.get(token, 0), token) for token in rule.pattern.split(".")]


def rule_for(records: Records, namespace: str, topic: str) -> RetentionRule | None:
    """Return the rule that applies to a topic, if any. The caller must not change it."""
    stored = records.get(key(namespace))
    if stored is None:
        return None
    rules, index = _indexed(stored.value)
    matching = index.match(topic)
    return rules[min(matching)] if matching else None


@lru_cache(maxsize=32)
def _indexed(value: bytes) -> tuple[list[RetentionRule], Patterns[int]]:
    rules, index = _decode(value), Patterns[int]()
    for position, rule in enumerate(rules):
        index.add(rule.pattern, position)
    return rules, index
