"""System keys keep the order of their tuples."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.wire import systemkey

pytestmark = pytest.mark.medium

TEXTS = st.text(st.sampled_from("\0\x01aé\uffff\U0010ffff"), max_size=4)
NUMBERS = st.integers(0, (1 << 63) - 1)
TUPLES = st.tuples(TEXTS, NUMBERS, TEXTS)


@given(TUPLES, TUPLES)
def test_keys_compare_as_their_tuples(left: tuple[str, int, str], right: tuple[str, int, str]):
    """Packed keys have the order of the tuples, and unpack to them."""
    assert (systemkey.pack(*left) < systemkey.pack(*right)) == (left < right)
    assert systemkey.unpack(systemkey.pack(*left)) == left


@given(TEXTS, st.tuples(TEXTS, TEXTS))
def test_children_extend_the_tuple(parent: str, parts: tuple[str, str]):
    """The range of a tuple's children holds the keys that begin with the tuple, and no other."""
    start, end = systemkey.children(parent)
    assert (start <= systemkey.pack(*parts) < end) == (parts[0] == parent)


@given(TEXTS, TEXTS)
def test_a_text_prefix_selects_the_names_that_begin_with_it(prefix: str, name: str):
    """The range of a text prefix holds the keys whose next text begins with it, and no other."""
    start, end = systemkey.text_prefix("locks", prefix=prefix)
    assert (start <= systemkey.pack("locks", name) < end) == name.startswith(prefix)


def test_a_foreign_key_is_rejected_by_unpack():
    """A key that was not packed as a system key is rejected."""
    with pytest.raises(ValueError, match="unknown type byte"):
        systemkey.unpack(b"plain")


@given(st.lists(st.text(st.sampled_from("\0\x02\x15a\ud800")) | NUMBERS, min_size=1, max_size=4))
def test_texts_with_type_bytes_unpack_unchanged(parts: list[str | int]):
    """Bytes within an element are not mistaken for the boundary between two elements."""
    assert systemkey.unpack(systemkey.pack(*parts)) == tuple(parts)
