"""Incomplete requests of all clients share one byte limit."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.api.admission.large_changes import LargeChangeBudget
from coordinator.api.admission.partial_requests import PartialRequests
from coordinator_sdk.errors import Exhausted
from tests.drill.fuzz.wire import close_code, frame, upgrade
from tests.support.member import few, running
from tests.support.waiting import until


class Part:
    """Holds a part of a request."""

    def __init__(self) -> None:
        self.errors: list[Exhausted] = []

    def pause_requests(self) -> None:
        raise AssertionError

    def resume_requests(self) -> None:
        raise AssertionError

    def give_up(self, error: Exhausted) -> None:
        self.errors.append(error)


def test_the_oldest_request_of_the_largest_address_is_evicted() -> None:
    """Above the limit, the oldest request of the address that holds the most bytes is evicted."""
    partial_requests = PartialRequests(100, LargeChangeBudget(100))
    modest, first, second = Part(), Part(), Part()
    partial_requests.hold(modest, "a", 30)
    partial_requests.hold(first, "b", 10)
    partial_requests.hold(second, "b", 60)
    assert partial_requests.held_bytes == 100
    partial_requests.hold(second, "b", 61)
    assert [len(one.errors) for one in (modest, first, second)] == [0, 1, 0]
    assert first.errors[0].details["limit"] == "unfinished_bytes"
    assert partial_requests.held_bytes == 91
    partial_requests.hold(second, "b", 200)
    assert [len(one.errors) for one in (modest, first, second)] == [0, 1, 1]
    partial_requests.hold(modest, "a", 0)
    partial_requests.hold(modest, "a", 0)
    assert (partial_requests.held_bytes, partial_requests.dropped) == (0, 2)


@pytest.mark.medium
async def test_unfinished_bodies_are_evicted_with_429(tmp_path: Path) -> None:
    """The oldest unfinished body is rejected with 429, while complete requests are served."""
    async with running(tmp_path, limits=few(unfinished_bytes=300_000)) as member:
        partial_requests = member.serving.partial_requests
        async with member.raw() as first, member.raw() as second:
            head = b"PUT /v1/kv/a HTTP/1.1\r\nhost: localhost\r\ncontent-length: 200000\r\n\r\n"
            first.send(head + b"x" * 140_000)
            await until(lambda: partial_requests.held_bytes == 140_000)
            second.send(head + b"x" * 140_000)
            await until(lambda: partial_requests.held_bytes == 280_000)
            answer = await member.request("PUT", "/v1/kv/b", b"y" * 100_000)
            assert answer.status == 200
            refused = await first.answer("PUT")
            assert refused.status == 429
            assert refused.error["details"]["limit"] == "unfinished_bytes"
            second.send(b"x" * 60_000)
            assert (await second.answer("PUT")).status == 200
        await until(lambda: partial_requests.held_bytes == 0)
        assert partial_requests.dropped == 1


@pytest.mark.medium
async def test_unfinished_websocket_messages_are_evicted_with_1013(tmp_path: Path) -> None:
    """Unfinished frames and unfinished fragmented messages count alike; an evicted connection is
    closed with 1013."""
    async with running(tmp_path, limits=few(unfinished_bytes=300_000)) as member:
        partial_requests = member.serving.partial_requests
        async with member.raw() as first, member.raw() as second, member.raw() as third:
            for raw in first, second, third:
                raw.send(upgrade())
                await raw.reader.readuntil(b"\r\n\r\n")
            first.send(frame(1, b" " * 150_000)[:-1])
            await until(lambda: partial_requests.held_bytes > 140_000)
            second.send(frame(1, b" " * 70_000, fin=False) + frame(0, b" " * 70_000, fin=False))
            await until(lambda: partial_requests.held_bytes > 280_000)
            third.send(frame(1, b" " * 70_000, fin=False))
            assert close_code(await first.reader.read()) == 1013
            second.send(frame(0, b"x"))
            assert close_code(await second.reader.read()) == 1007, "it came whole, and is no JSON"
        await until(lambda: partial_requests.held_bytes == 0)
        assert partial_requests.dropped == 1
