"""The README's summary of speed: the wins and ties of the main workloads, and every loss."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from tests.bench.peers.plan import COMPARED, TITLES
from tests.bench.verdicts import Verdict

CALLS = {
    "lock_default": "uncontended locks",
    "handover_default": "lock hand-overs",
    "register_default": "registration",
    "discover_default": "discovery",
    "publish_default": "publishing",
}
FAILURES = {
    "failover_killed": "a killed leader",
    "failover_frozen": "a frozen leader",
    "failover_follower": "a frozen follower",
}
OTHERS = {
    "failover_new_client": "failover without a standby connection",
    "discovery_c50": "HTTP discovery",
    "grpc_put_1x1": "sequential gRPC puts",
    "grpc_put_10x10": "concurrent gRPC puts",
    "grpc_get_10x10": "concurrent gRPC gets",
    "lock_uncontended_redis": "a single caller's locks",
    "locks_c64_redis": "locks with many callers",
    "pubsub_redis": "pipelined publishing",
}
SUBSCRIBERS = {"latency": "subscriber latency", "CPU": "server CPU use"}
"""The subjects of the comparison with NATS, by a word in the labels of its rows."""
HEADLINE = [*CALLS, *FAILURES]
"""The rows of the README."""
UNCONFIRMED = "A second run has not yet confirmed all comparisons with other systems."


def listed(items: Iterable[str], last: str = " and ") -> str:
    """Join the distinct items as a sentence lists them."""
    *others, final = dict.fromkeys(items)
    return f"{', '.join(others)}{last}{final}" if others else final


def _series(subjects: list[str]) -> str:
    """List subjects, with a serial comma because they may contain conjunctions."""
    return listed(subjects, ", and " if len(subjects) > 2 else " and ")


def _recovery(rows: Collection[str]) -> list[str]:
    failures = [words for name, words in FAILURES.items() if name in rows]
    if {"failover_frozen", "failover_follower"}.issubset(rows):
        failures[-2:] = ["a frozen member"]
    return [f"recovery from {' or '.join(failures)}"] if failures else []


def _subjects(rows: set[str]) -> list[str]:
    """Describe the rows of the README that are among these."""
    return [words for name, words in CALLS.items() if name in rows] + _recovery(rows)


def _losses(lost: set[str]) -> dict[str, list[str]]:
    """Describe the lost rows, by the system that won them."""
    losses = {"etcd": _subjects(lost)}
    for name, words in OTHERS.items():
        if name in lost:
            system = COMPARED[name].against[0].partition("/")[0]
            losses.setdefault(TITLES[system], []).append(words)
    return {system: subjects for system, subjects in losses.items() if subjects}


def summary(verdicts: Mapping[str, Verdict], against_nats: Mapping[str, Verdict]) -> str:
    """Summarize the verdicts of the published rows, and those of the subscribers' table."""
    if Verdict.UNCONFIRMED in (*verdicts.values(), *against_nats.values()):
        return UNCONFIRMED
    wins = _subjects({name for name, one in verdicts.items() if one is Verdict.WIN})
    ties = _subjects({name for name, one in verdicts.items() if one is Verdict.TIE})
    losses = _losses({name for name, one in verdicts.items() if one is Verdict.LOSS})
    labels = " ".join(label for label, one in against_nats.items() if one is Verdict.LOSS)
    if labels:
        losses["NATS"] = [subject for word, subject in SUBSCRIBERS.items() if word in labels]
    sentences = []
    if wins:
        sentences.append(f"Coordinator is **faster** than etcd in {_series(wins)}.")
    if ties:
        sentences.append(f"Coordinator is **about as fast** as etcd in {_series(ties)}.")
    for system, subjects in losses.items():
        sentences.append(f"Coordinator is **slower** than {system} in {_series(subjects)}.")
    return "\n".join(f"- {sentence}" for sentence in sentences)
