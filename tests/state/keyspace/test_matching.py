"""Finding the spans that contain a key, compared with trying every span."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.state.keyspace.matching import Matcher, Span
from coordinator.state.keyspace.records import SYSTEM, USER
from coordinator_sdk.protocol.kv import prefix_end

texts = st.binary(max_size=3).map(lambda raw: bytes(b"\x00ab\xff"[byte % 4] for byte in raw))


def contains(span: Span, space: int, key: bytes) -> bool:
    if space != span.space:
        return False
    if not span.range_end:
        return key == span.key
    return key >= span.key and (span.range_end == b"\0" or key < span.range_end)


spans = st.one_of(
    st.builds(Span, st.sampled_from([USER, SYSTEM]), texts, texts),
    texts.map(lambda prefix: Span(USER, prefix, prefix_end(prefix))),
    st.sampled_from([Span(USER, b"", b"\0"), Span(USER, b"\0", b"\0")]),
)


@pytest.mark.medium
@given(st.lists(spans, unique=True, max_size=12), st.data())
def test_matches_are_the_spans_that_contain_the_key(all_spans, data) -> None:
    """A key matches each span that contains it once, also after others were taken out."""
    matcher: Matcher[Span] = Matcher()
    present: list[Span] = []
    taken: list[tuple[int, bytes]] = []
    for span in all_spans:
        # Two spans that are the same prefix in other words would be one entry.
        if span.prefix is not None and (span.space, span.prefix) in taken:
            continue
        taken.append((span.space, span.prefix))
        matcher.add(span, span)
        present.append(span)
    gone = data.draw(st.lists(st.sampled_from(present), unique=True)) if present else []
    for span in gone:
        matcher.remove(span)
        present.remove(span)
    for space in (USER, SYSTEM):
        for key in (b"", b"a", b"ab", b"aba", b"b", b"\xff", b"\xff\xff", b"\x00", b"a\x00"):
            if not key:
                continue
            found = matcher.match(space, key)
            assert sorted(found) == sorted(one for one in present if contains(one, space, key))


class CountedKey(bytes):
    """A key that counts with how many others it is compared."""

    compared = 0

    def __lt__(self, other: bytes) -> bool:
        self.compared += 1
        return bytes(self) < other


@pytest.mark.medium
@pytest.mark.parametrize("order", ["rising", "falling", "mixed"])
def test_matching_does_not_scan_unrelated_ranges(order: str) -> None:
    """With ten thousand ranges, matching a key outside them or in one of them takes a few
    comparisons."""
    matcher: Matcher[int] = Matcher()
    numbers = list(range(10_000))
    if order != "rising":
        numbers.reverse()
    if order == "mixed":
        random.Random(5).shuffle(numbers)
    for number in numbers:
        matcher.add(Span(USER, b"a/%06d" % number, b"a/%06d5" % number), number)
    for name, found in ((b"b", []), (b"a/0050007", []), (b"a/0050001", [5000]), (b"A", [])):
        key = CountedKey(name)
        assert matcher.match(USER, key) == found
        assert key.compared < 200
    for number in numbers[:-1]:
        matcher.remove(Span(USER, b"a/%06d" % number, b"a/%06d5" % number))
    assert matcher.match(USER, b"a/%06d" % numbers[-1]) == numbers[-1:]


@pytest.mark.parametrize(
    ("prefix", "end"),
    [(b"a", b"b"), (b"a\xff\xff", b"b"), (b"\xff", b"\0"), (b"", b"\0"), (b"a\xfe", b"a\xff")],
)
def test_a_prefix_end_increments_the_last_byte_below_0xff(prefix, end) -> None:
    """A prefix's range end is the prefix with its last byte other than 0xff incremented."""
    assert prefix_end(prefix) == end
