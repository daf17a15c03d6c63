"""A long list is encoded in slices, with the same bytes as if it were encoded at once."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator.api.long_answers import ITEMS_PER_TURN, encoded_in_turns
from coordinator_sdk.protocol.codec import CODECS, JSON
from coordinator_sdk.protocol.services import Instance, ServiceDiscoverResult, ServiceSnapshot
from coordinator_sdk.protocol.sessions import SessionInfo, SessionListResult
from coordinator_sdk.protocol.topics import TopicPublish
from tests.domains.small_node import Small

COUNT = ITEMS_PER_TURN + 1
INSTANCES = [Instance("default", "web", f"i{number}", 7, port=number) for number in range(COUNT)]
SESSIONS = [SessionInfo(number, 1000, host="ä") for number in range(1, COUNT + 1)]


@pytest.mark.parametrize("codec", CODECS.values(), ids=CODECS)
@pytest.mark.parametrize(
    "answer",
    [
        ServiceDiscoverResult(5, INSTANCES, "next"),
        ServiceSnapshot(5, INSTANCES),
        SessionListResult(SESSIONS),
        SessionListResult(SESSIONS[:3]),
    ],
    ids=lambda answer: type(answer).__name__,
)
async def test_sliced_encoding_keeps_the_layout_in_both_codecs(codec: Any, answer: Any) -> None:
    """Ids, tags and the fields beside the list are placed as in a short response."""
    node: Any = Small().node
    encoded = await encoded_in_turns(node, codec, answer)
    assert codec.encode_result(1, 9, encoded) == codec.encode_result(1, 9, answer)
    if codec is JSON and len(answer.__struct_fields__) == 3:
        assert b'"next"]' in codec.encode_result(1, 9, encoded)


@pytest.mark.medium
async def test_a_long_list_is_complete_over_http() -> None:
    """Over HTTP a long list is complete, in order, and shaped like a page of it."""
    small = Small()
    for number in range(COUNT):
        small.node.execute(TopicPublish("default", f"t{number:04}", b"x"))
    async with small.http() as http:
        whole = (await http.get("/v1/topics")).json()
        page = (await http.get("/v1/topics?limit=2&page=t0997")).json()
    assert [topic["topic"] for topic in whole["topics"]] == [f"t{n:04}" for n in range(COUNT)]
    assert (whole["next"], page["next"]) == ("", "t0999")
    assert page["topics"] == whole["topics"][998:1000]
