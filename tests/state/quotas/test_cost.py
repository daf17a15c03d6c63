"""Accounting is a small part of a put, however many quotas there are."""

import re
import sys
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

from coordinator.state.machine.batches import apply_batch
from coordinator.state.quotas.usage import UsageTable
from coordinator.wire.command import FORMAT, Envelope
from coordinator.wire.raft import Entry
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.locks import LockAcquire, LockRelease
from coordinator_sdk.protocol.quotas import QuotaPut
from tests.support.formats import new_machine
from tests.support.stepped import SteppedMember

PUTS = 64


def byte_codes(other_quotas: int, *, is_batched: bool) -> float:
    """Count the byte codes of the package of quotas, per new key under two limits."""
    machine = new_machine()
    quotas = [QuotaPut("shop", prefix, 1 << 30, 1 << 30) for prefix in ("", "shop/")]
    quotas += [QuotaPut(prefix=f"{number}/", max_bytes=1) for number in range(other_quotas)]
    bodies = *quotas, *(Put(b"shop/%d" % number, b"x") for number in range(PUTS))
    entries = [
        Entry(
            1, index, data=machine.codec.encode(Envelope(FORMAT, 0, 0, 0, "", "", "", "", 1, body))
        )
        for index, body in enumerate(bodies, 2)
    ]
    for entry in entries[:-PUTS]:
        machine.apply(entry)
    count = 0

    def trace(frame: FrameType, event: str, _: Any) -> Any:
        nonlocal count
        count += event == "opcode"
        frame.f_trace_opcodes = True
        return trace if "state/quotas" in frame.f_code.co_filename else None

    former = sys.gettrace()
    sys.settrace(trace)
    try:
        if is_batched:
            apply_batch(machine, entries, len(quotas), len(entries))
        for entry in () if is_batched else entries[-PUTS:]:
            machine.apply(entry)
    finally:
        sys.settrace(former)
    assert machine.usage.namespaces["shop"].objects == PUTS
    return count / PUTS


@pytest.mark.medium
def test_accounting_is_at_most_a_twentieth_of_a_put(repository: Path):
    """The whole put is as tests/bench/RESULTS.md has measured it."""
    page = (repository / "tests" / "bench" / "RESULTS.md").read_text(encoding="utf-8")
    (whole,) = re.findall(r"^\| unbatched put \| [^|]+ \| \d+ \| ([\d,]+) \|", page, re.MULTILINE)
    cost = byte_codes(0, is_batched=False)
    assert 0 < cost <= int(whole.replace(",", "")) / 20
    assert byte_codes(100, is_batched=False) == cost


@pytest.mark.medium
@pytest.mark.parametrize("other_quotas", [0, 100])
def test_a_put_in_a_batch_is_accounted_as_cheaply_as_one_alone(other_quotas: int):
    assert 0 < byte_codes(other_quotas, is_batched=True) <= byte_codes(0, is_batched=False)


def test_locks_are_not_accounted(monkeypatch: pytest.MonkeyPatch):
    """Their records are exempt, so looking for their owners would be wasted."""
    member = SteppedMember()
    session = member.open_session(5)
    monkeypatch.delattr(UsageTable, "charge")
    token = member.execute(LockAcquire("shop", "x", session, "me", "t")).token
    member.execute(LockRelease("shop", "x", session, "me", token))
