"""The index of patterns."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.domains.topics import model
from coordinator.domains.topics.patterns import Patterns
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol._topic_names import check_topic_name

token = st.sampled_from(["a", "b", "*"])
pattern = st.builds(
    lambda tokens, rest: ".".join([*tokens, *rest]),
    st.lists(token, max_size=3),
    st.sampled_from([["a"], ["*"], [">"]]),
)
topic = st.lists(st.sampled_from(["a", "b", "c"]), min_size=1, max_size=5).map(".".join)


@pytest.mark.parametrize("name", ["orders*", "orders>", "orders.>.paid"])
def test_a_misplaced_wildcard_is_explained(name: str) -> None:
    """The error shows valid patterns, or says that no pattern is accepted."""
    with pytest.raises(InvalidRequest, match=r"^pattern: .* use `orders\.\*` .* `orders\.>`"):
        check_topic_name("pattern", name, wildcards=True)
    with pytest.raises(InvalidRequest, match=r"^topic: must be a single topic"):
        check_topic_name("topic", name, wildcards=False)


@pytest.mark.medium
@given(st.sets(pattern), st.sets(pattern), st.lists(topic))
def test_the_index_agrees_with_matching_each_pattern(
    kept: set[str], gone: set[str], topics: list[str]
):
    """The index returns the same as comparing a topic with each pattern, also after patterns have
    been removed."""
    patterns: Patterns[str] = Patterns()
    for each in kept | gone:
        patterns.add(each, each)
    for each in gone - kept:
        patterns.remove(each, each)
    for topic in topics:
        found = patterns.match(topic)
        assert sorted(found) == sorted(each for each in kept if model.matches(each, topic))
    for each in kept:
        patterns.remove(each, each)
    assert patterns._root.children == {}


@pytest.mark.parametrize(
    ("removed", "kept"), [("a.b.c", "a.b"), ("a.b", "a.b.c"), ("a.b", "a.c"), ("a.b", "a.b")]
)
def test_removing_a_pattern_keeps_those_of_other_subscribers(removed: str, kept: str) -> None:
    """The other pattern may be shorter, longer, a sibling or the same."""
    patterns: Patterns[str] = Patterns()
    patterns.add(removed, "leaves")
    patterns.add(kept, "stays")
    patterns.remove(removed, "leaves")
    assert patterns.match(kept) == ["stays"]


def test_the_items_of_a_pattern_keep_their_order() -> None:
    """A pattern has any number of items; one that is added again becomes the last."""
    patterns: Patterns[int] = Patterns()
    for item in (1, 2, 3, 1):
        patterns.add("a.*", item)
    assert patterns.match("a.b") == [2, 3, 1]
    patterns.remove("a.*", 3)
    assert patterns.match("a.b") == [2, 1]
