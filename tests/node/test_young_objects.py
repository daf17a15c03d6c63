"""A member collects young objects when CPython's own counter does not trigger a collection."""

import gc

from coordinator.node.young_objects import ENTRIES_PER_COLLECTION, YoungObjects


def test_only_an_overdue_collection_is_made():
    young = YoungObjects()

    def collections_at(index):
        before = gc.get_stats()[1]["collections"]
        young.collect_if_overdue(index)
        return gc.get_stats()[1]["collections"] - before

    was_enabled = gc.isenabled()
    gc.disable()
    try:
        collections_at(ENTRIES_PER_COLLECTION)
        assert collections_at(2 * ENTRIES_PER_COLLECTION - 1) == 0
        assert collections_at(2 * ENTRIES_PER_COLLECTION) == 1
        gc.collect(1)
        assert collections_at(3 * ENTRIES_PER_COLLECTION) == 0
    finally:
        if was_enabled:
            gc.enable()
