"""Reads of past revisions whose values are only on disk."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from coordinator.api.reading import filled
from coordinator_sdk.errors import Compacted
from coordinator_sdk.protocol.kv import Range
from tests.state.keyspace.support import Stored


async def test_a_read_that_compaction_overtakes_names_the_compact_revision():
    """A caller reads again from that revision, so it must not be the one before the compaction."""
    stored = Stored(0)
    old, new = stored.put(b"key", b"old"), stored.put(b"key", b"new")
    stored.keyspace.log.persisted(new)

    async def old_values(wanted):
        stored.keyspace.compact(new)
        stored.sweep()
        return stored.values(wanted)

    node = SimpleNamespace(keyspace=stored.keyspace, old_values=old_values)
    with pytest.raises(Compacted) as refusal:
        await filled(node, stored.keyspace.range(Range(b"key", revision=old)))
    assert refusal.value.details["compact_revision"] == new
