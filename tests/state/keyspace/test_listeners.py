"""Listeners of system keys, as the watch hub serves them."""

from __future__ import annotations

import pytest

from coordinator.state.keyspace.ranges import CHUNK_KEYS, drain
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator.state.keyspace.watch import DELIVERIES_TO_FEW_MAX
from tests.state.keyspace.watching import World


class Listener:
    """Counts its calls."""

    def __init__(self, world: World, key: bytes) -> None:
        self.calls = 0
        world.hub.listeners.add(key, self)

    def key_changed(self) -> None:
        self.calls += 1


def test_a_listener_hears_only_of_its_system_key() -> None:
    """It is called for puts and deletions of its key, until it moves to another or is removed."""
    world = World()
    listener = Listener(world, b"a")
    world.write(b"a", space=USER)
    world.write(b"b", space=SYSTEM)
    assert listener.calls == 0
    world.write(b"a", space=SYSTEM)
    world.write(b"a", None, space=SYSTEM)
    assert listener.calls == 2
    world.hub.listeners.add(b"b", listener)
    world.write(b"a", space=SYSTEM)
    world.write(b"b", space=SYSTEM)
    assert (listener.calls, len(world.hub)) == (3, 1)
    world.hub.listeners.remove(listener)
    world.write(b"b", space=SYSTEM)
    assert (listener.calls, len(world.hub), world.hub.listeners.by_key) == (3, 0, {})


@pytest.mark.parametrize("way", ["batch", "slices", "snapshot"])
def test_no_way_of_publishing_misses_a_listener(way: str) -> None:
    """A change reaches its listener in a batch, in a large revision and in a snapshot."""
    world = World()
    keyspace, hub = world.stored.keyspace, world.hub
    listener = Listener(world, b"%d" % CHUNK_KEYS)
    txn = keyspace.begin()
    for number in range(CHUNK_KEYS + 1):
        txn.put(SYSTEM, b"%d" % number, b"")
    commit = world.stored.commit(txn)
    if way == "batch":
        hub.publish_batch(commit.revision, [commit.events])
    elif way == "slices":
        drain(hub.publish_steps(commit.revision, commit.events))
    else:
        hub.reset(keyspace.log, keyspace.compact_revision)
        world.catch_up()
    assert listener.calls == 1


def test_a_crowd_of_listeners_is_served_in_several_turns() -> None:
    """No write waits for them: they catch up later, unless they are removed meanwhile."""
    world = World()
    *crowd, removed = [Listener(world, b"a") for _ in range(DELIVERIES_TO_FEW_MAX + 100)]
    world.write(b"a", space=SYSTEM)
    world.write(b"b", space=SYSTEM)
    assert not any(listener.calls for listener in crowd)
    world.hub.catch_up(DELIVERIES_TO_FEW_MAX)
    assert 0 < sum(listener.calls for listener in crowd) < len(crowd)
    assert world.hub.has_unstalled_lagging
    world.hub.listeners.remove(removed)
    world.catch_up()
    assert ({listener.calls for listener in crowd}, removed.calls) == ({1}, 0)
