"""The stored form of a node, on which the conditions of a write rely."""

from itertools import product

from msgspec.json import encode

from coordinator.compat.etcd_v2.nodes import Stored, key_prefix
from coordinator_sdk.protocol.kv import prefix_end

INDEXES = (0, 1, 9, 10, 11, 100)


def test_comparing_with_the_prefix_tests_the_kind_and_the_created_index():
    """This fails if the fields of `Stored` are reordered, renamed or given defaults."""
    others = {"modified": 5, "action": "set", "replaces": True, "expires_ms": 1, "lease": 1}
    for node, created, value, rest in product(("key", "dir"), INDEXES, ("", "~"), ({}, others)):
        stored = encode(Stored(node=node, created=created, value=value, **rest))
        assert stored.startswith(key_prefix()) is (node == "key")
        assert (stored > key_prefix()) is (node == "key")
        for wanted in INDEXES:
            start = key_prefix(wanted)
            assert (start < stored < prefix_end(start)) is (node == "key" and created == wanted)
