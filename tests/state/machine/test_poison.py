"""No command that can be decoded stops a member: an entry that did would stop it at every start."""

from dataclasses import replace
from random import Random
from typing import Any

import pytest
from msgspec import Struct

from coordinator.all_domains import DOMAINS
from coordinator.state.domain import DomainCommand, DomainTxn
from coordinator.state.machine.machine import Machine
from coordinator.state.permissions.rules import OPEN
from coordinator.wire.command import Envelope
from coordinator_sdk.errors import Internal
from tests.replica.commands import a_struct
from tests.replica.probe import PROBE, Do, apply_do
from tests.support.stepped import SteppedMember, state_of

BODIES = sorted(Machine(DOMAINS).applies, key=lambda kind: kind.__name__)


@pytest.mark.medium
@pytest.mark.parametrize(
    "seeds", [range(8), pytest.param(range(8, 40), marks=pytest.mark.slow)], ids=["first", "more"]
)
@pytest.mark.parametrize("kind", BODIES, ids=lambda kind: kind.__name__)
def test_no_command_stops_a_member(kind: type[Struct], seeds: range):
    """Whatever values its fields have, a command is applied or rejected, and the next one works."""
    for seed in seeds:
        go_on_behind(a_struct(kind, Random(seed)), is_registered=seed % 2 == 0)


def go_on_behind(body: Any, is_registered: bool) -> None:
    """Apply a command; the next one, a start from the database and a replay have to work."""
    member = SteppedMember()
    codec = member.machine.codec
    client, floor = (3, 1) if is_registered else (0, 0)
    envelope = Envelope(1, client, 1, floor, "", "", "", "", 0, body)
    member.register(3)
    member.open_session(1)
    assert codec.decode(codec.encode(envelope)) == envelope
    answer = member.propose(body, client=client, sequence=1, floor=floor)
    member.settle()
    assert len(answer.outcomes) == 1
    member.advance(300)
    member.faults.clear()
    enabled = member.machine.auth.enabled
    root = {"actor": "root", "auth_revision": member.machine.auth.revision} if enabled else {}
    member.register(4, **root)
    member.restart(saves=True)
    assert rows_fit(member)
    member.restart()


def rows_fit(member: SteppedMember) -> bool:
    """Tell whether the state database can store the numbers in its columns."""
    rows = member.database.rows
    numbers = [field for row in rows.versions.values() for field in row if isinstance(field, int)]
    numbers += [key for table in rows.tables.values() for key in table if isinstance(key, int)]
    return all(-(1 << 63) <= number < 1 << 63 for number in numbers)


def test_a_crashing_command_is_rolled_back_and_answered():
    """A command that hits a fault in the code is rolled back, reported, and has an outcome."""

    def stumble(txn: DomainTxn, command: Do) -> None:
        apply_do(txn, command)
        raise ZeroDivisionError

    member = SteppedMember((replace(PROBE, commands={Do: DomainCommand(stumble, OPEN)}),))
    before = state_of(member.machine)
    member.advance(1)
    answer = member.propose(Do(puts=["a"], timers=["t"]))
    member.settle()
    assert isinstance(member.faults[0], ZeroDivisionError)
    assert answer.outcome.error is not None
    assert answer.outcome.error[0] == Internal.code
    after = state_of(member.machine)
    for name in ("index", "clock", "chain"):
        assert before.pop(name) != after.pop(name)
    assert after == before
