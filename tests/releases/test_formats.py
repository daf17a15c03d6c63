"""Commands added after a release have a later format than that release."""

from __future__ import annotations

import json

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.replica.effects import Proposal, envelope_of
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT, FormatRaise
from coordinator_sdk.protocol.requests import OVERLOOKED
from tests.releases.released import FORMATS, release_of

pytestmark = pytest.mark.process

COMMANDS = """
import json
from coordinator.domains import DOMAINS
from coordinator.state.machine.machine import Machine

kinds = Machine(DOMAINS).applies
print(json.dumps({str(kind.__struct_config__.tag): kind.__struct_fields__ for kind in kinds}))
"""
DECODE = """
import sys
from coordinator.domains import DOMAINS
from coordinator.state.machine.machine import Machine

Machine(DOMAINS).codec.decode(bytes.fromhex(sys.argv[1]))
"""


@pytest.mark.medium
def test_the_last_release_stops_at_a_raise_above_its_format() -> None:
    """It would otherwise apply the following entries by its own rules."""
    release = release_of(max(FORMATS))
    entry = Machine(DOMAINS).codec.encode(envelope_of(Proposal(FormatRaise(FORMAT), None), 1))
    done = release.run("-c", DECODE, entry.hex())
    assert ("UnknownCommand" in done.stderr) == (release.format < FORMAT)


@pytest.mark.medium
def test_nothing_new_has_the_format_of_a_release() -> None:
    """A command or field added after a release needs a later format, unless members may ignore the
    field. Otherwise members of that release would meet it in the log and have to stop."""
    newest = max(FORMATS)
    done = release_of(newest).run("-c", COMMANDS)
    assert done.returncode == 0, done.stderr
    released = json.loads(done.stdout)
    machine = Machine(DOMAINS)
    too_early = []
    for kind in machine.applies.keys() - {FormatRaise}:  # Older members must stop at that one.
        tag = str(kind.__struct_config__.tag)
        if tag not in released:
            if machine.since.get(kind, 0) <= newest:
                too_early.append(tag)
            continue
        declared = getattr(kind, "fields_since", {})
        for field in {*kind.__struct_fields__} - {*released[tag]}:
            if declared.get(field, 0) not in (OVERLOOKED, *range(newest + 1, 100)):
                too_early.append(f"{tag}: {field}")
    assert too_early == [], (
        f"these need a later format than {newest}: docs/contributing/changing-commands.md"
    )
