"""A watch with a short backlog does not wait for one with a long backlog."""

import pytest

from coordinator.state.keyspace.watch import FETCH_REVISIONS_MAX
from coordinator_sdk.protocol.kv import Watch
from tests.state.keyspace.watching import Connection, World

pytestmark = pytest.mark.medium
REVISIONS = 12 * FETCH_REVISIONS_MAX


def with_history(is_on_disk: bool) -> World:
    world = World(0 if is_on_disk else 1 << 30)
    for _ in range(REVISIONS):
        world.write(b"key")
    world.forget()
    return world


def take_turn(world: World) -> None:
    for fetch in world.hub.catch_up(FETCH_REVISIONS_MAX):
        world.answer(fetch)


@pytest.mark.parametrize("is_on_disk", [False, True])
def test_a_recent_watch_overtakes_an_old_one(is_on_disk: bool) -> None:
    world, recent = with_history(is_on_disk), Connection()
    world.hub.watch(world.sink, 1, Watch(b"quiet", start_revision=2, prev_kv=True))
    take_turn(world)
    world.hub.watch(recent, 1, Watch(b"key", start_revision=world.hub.revision - 9))
    for _ in range(2):
        take_turn(world)
    assert [values for _, _, values in recent.take()] == [[b"v"] * 10]
    assert world.hub.lag_of(world.sink, 1) is not None


def test_scattered_watches_share_their_reads_of_the_database() -> None:
    world, turns = with_history(is_on_disk=True), 0
    for start in range(2, REVISIONS, 100):
        world.hub.watch(world.sink, start, Watch(b"quiet", start_revision=start))
    while world.hub.is_lagging:
        take_turn(world)
        turns += 1
    assert turns <= 2 * (REVISIONS // FETCH_REVISIONS_MAX + 1)
