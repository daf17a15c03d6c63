"""The bounds of the cache of lists."""

from __future__ import annotations

from coordinator.api.answer_cache import ANSWER_BYTES, AnswerCache, SizedLru
from coordinator.api.http.list_cache import REQUEST_BYTES, ListCache
from coordinator_sdk.protocol.kv import KeyValue
from coordinator_sdk.protocol.services import ServiceDiscover


def test_the_least_recently_used_values_make_room() -> None:
    """A replaced value is counted once, and one that is too large evicts only its predecessor."""
    cache = SizedLru[str](100)
    for key in "abcdd":
        cache.put(key, key, 25)
    assert cache.get("a") == "a"
    cache.put("e", "e", 25)
    cache.put("c", "large", 26)
    assert [cache.get(key) for key in "abcde"] == ["a", None, None, "d", "e"]
    assert cache.size == 75


def test_urls_answers_and_their_records_are_bounded() -> None:
    """However many different requests there are, what is kept stays within the bounds."""
    urls, answers, half = ListCache(), AnswerCache(), b"x" * (1 << 19)
    scopes = [{"raw_path": b"/%d" % n, "query_string": b"x" * 10_000} for n in range(100)]
    for number, scope in enumerate(scopes):
        request = ServiceDiscover("default", str(number))
        urls.keep_request(scope, request)
        answers.keep("form", request, half, len(half), [KeyValue(b"key", value=half)])
    assert 0 < len(answers._entries) * 2 * len(half) <= ANSWER_BYTES
    assert 0 < urls.size <= REQUEST_BYTES
    assert len(urls._entries) < len(scopes)
