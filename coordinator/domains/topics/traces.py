"""Keeps a bounded account of the topics that a namespace has forgotten, from format 9. Pure.

==============================  ===========================================================
``(ns, topics, trace, name)``   the *trace* of a forgotten topic: where its messages ended
``(ns, topics, summaries)``     by pattern, upper bounds of the traces that no longer fit
==============================  ===========================================================

Every forgotten message is covered by the trace of its topic, or by a summary whose pattern matches
that topic. A trace shows whether a subscriber missed a message. A summary can only rule that out.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec import Struct
from msgspec.structs import astuple, replace

from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import pattern_prefix
from coordinator.wire import systemkey

if TYPE_CHECKING:
    from collections.abc import Iterable

    from coordinator.state.domain import DomainTxn, Records

KIND: Final = "trace"
SUMMARIES: Final = "summaries"
TRACES_MAX: Final = 128
"""The number of traces at which the older ones are summarized."""
TRACES_KEPT: Final = 64
"""The number of traces that remain then: those with the newest messages."""
SUMMARIES_MAX: Final = 32
"""Enough for one pattern for each number of tokens that a name can have."""
LITERAL_TOKENS_MAX: Final = 4
"""Most leading tokens of a name that the pattern of its summary keeps."""


class Trace(Struct, array_like=True, frozen=True, gc=False):
    """The last message of a forgotten topic. A summary has the maximum of each field.

    Attributes:
        sequence: Its sequence.
        revision: The revision that published it.
        published_ms: When it was published, by the cluster's clock.
        removed_revision: The revision that removed it.
        recorded_revision: The revision that wrote the trace, or added it to the summary.
    """

    sequence: int
    revision: int
    published_ms: int
    removed_revision: int
    recorded_revision: int


_decode = msgspec.msgpack.Decoder(Trace).decode
_decode_summaries = msgspec.msgpack.Decoder(dict[str, Trace]).decode


def _summaries_key(namespace: str) -> bytes:
    return systemkey.pack(namespace, model.DOMAIN, SUMMARIES)


def read(records: Records, namespace: str, topic: str) -> Trace | None:
    """Return the trace of a topic, if it has one."""
    stored = records.get(model.key_of(KIND, namespace, topic))
    return None if stored is None else _decode(stored.value)


def matching(records: Records, namespace: str, pattern: str, since: int = 0) -> dict[str, Trace]:
    """Return the traces that match a wildcard pattern and were written after a revision."""
    prefix = pattern_prefix(pattern) or ""
    start, end = systemkey.text_prefix(namespace, model.DOMAIN, KIND, prefix=prefix)
    return {
        topic: _decode(stored.value)
        for stored in records.scan(start, end, limit=TRACES_MAX)
        if stored.mod_revision > since
        and model.matches(pattern, topic := model.topic_of(stored.key))
    }


def summaries(records: Records, namespace: str, pattern: str) -> dict[str, Trace]:
    """Return the summaries that may cover a topic that matches a pattern."""
    stored = records.get(_summaries_key(namespace))
    every = {} if stored is None else _decode_summaries(stored.value)
    return {shape: summary for shape, summary in every.items() if _overlaps(pattern, shape)}


def upper_bound(records: Records, namespace: str, topic: str) -> Trace | None:
    """Return the latest trace that the summaries allow for a topic; None if they rule one out."""
    covering = summaries(records, namespace, topic)
    if not covering:
        return None
    bound = merge(covering.values())
    stored = records.get(model.topic_key(namespace, topic))
    if stored is None:
        return bound
    # A forgotten topic of this name ended before the present one began.
    sequence = min(bound.sequence, model.decode_topic(stored.value).origin - 1)
    if not sequence:
        return None
    return replace(
        bound,
        sequence=sequence,
        revision=min(bound.revision, stored.create_revision - 1),
        removed_revision=min(bound.removed_revision, stored.create_revision - 1),
    )


def covers(records: Records, namespace: str, topic: str) -> bool:
    """Return whether a trace or a summary accounts for earlier topics of this name."""
    return bool(read(records, namespace, topic) or summaries(records, namespace, topic))


def merge(traces: Iterable[Trace]) -> Trace:
    """Return the summary of one or more traces."""
    return Trace(*map(max, zip(*map(astuple, traces), strict=True)))


def leave(txn: DomainTxn, namespace: str, topic: str, record: model.TopicRecord) -> None:
    """Store the trace of a topic that is being forgotten, unless it never had a message."""
    if not record.last_revision:
        return
    removal = record.removal or model.Removal(txn.revision, txn.meta.clock_ms)
    trace = Trace(
        sequence=record.first_sequence - 1,
        revision=record.last_revision,
        published_ms=removal.published_ms,
        removed_revision=removal.revision,
        recorded_revision=txn.revision,
    )
    txn.put(model.key_of(KIND, namespace, topic), model.encode(trace))
    start, end = systemkey.children(namespace, model.DOMAIN, KIND)
    if txn.count(start, end, limit=TRACES_MAX) >= TRACES_MAX:
        _summarize_oldest(txn, namespace)


def _summarize_oldest(txn: DomainTxn, namespace: str) -> None:
    """Replace the older traces with summaries, under the most specific patterns that fit."""
    by_age = sorted(matching(txn, namespace, ">").items(), key=lambda item: item[1].revision)
    entries = list(summaries(txn, namespace, ">").items())
    for topic, trace in by_age[:-TRACES_KEPT]:
        txn.delete(model.key_of(KIND, namespace, topic))
        entries.append((topic, replace(trace, recorded_revision=txn.revision)))
    for literal_tokens in range(LITERAL_TOKENS_MAX, -1, -1):
        by_shape: dict[str, list[Trace]] = {}
        for name, trace in entries:
            by_shape.setdefault(_shape(name, literal_tokens), []).append(trace)
        if len(by_shape) <= SUMMARIES_MAX:
            break
    merged = {shape: merge(traces) for shape, traces in by_shape.items()}
    txn.put(_summaries_key(namespace), model.encode(merged))


def _shape(name: str, literal_tokens: int) -> str:
    """Return the pattern that has ``*`` in place of all but the first tokens of a name."""
    tokens = name.split(".")
    return ".".join(tokens[:literal_tokens] + ["*"] * (len(tokens) - literal_tokens))


def _overlaps(pattern: str, shape: str) -> bool:
    """Return whether some topic matches both a pattern and a result of `_shape`."""
    wanted, tokens = pattern.split("."), shape.split(".")
    if wanted[-1] == ">":
        wanted[-1:] = ["*"] * max(1, len(tokens) - len(wanted) + 1)
    return len(wanted) == len(tokens) and all(
        want == token or "*" in (want, token) for want, token in zip(wanted, tokens, strict=True)
    )
