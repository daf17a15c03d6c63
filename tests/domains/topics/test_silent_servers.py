"""Which server gets a request after earlier ones have timed out."""

from __future__ import annotations

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from coordinator.domains.topics.api import API
from coordinator.domains.topics.signals.between_members import Answered, PassedRequest
from coordinator.domains.topics.signals.exchange import exchange_of
from coordinator.domains.topics.signals.requests import Requests, parse_question_name
from coordinator.domains.topics.signals.servers import SILENT_SECONDS, Servers, ServingStream
from coordinator_sdk import Client
from coordinator_sdk.errors import AnswerTimeout
from coordinator_sdk.protocol.signals import TopicRequest
from tests.support.member import running
from tests.support.waiting import until

NS, TOPIC, OWN, OTHER = "default", "price", 1, 2


class Member:
    """The requests and servers of a member, with a clock that the test moves.

    Attributes:
        others: The other members.
        forwarded: The requests that were sent to them.
    """

    def __init__(self) -> None:
        self.now = 1.0
        self.timers: dict[int, tuple[float, Callable[[], None]]] = {}
        self.others: list[int] = []
        self.forwarded: list[PassedRequest] = []
        self.last_asked = 0
        self._numbers = itertools.count(1)
        self.servers = Servers(lambda: self.now, self._call_later, Mock(), Mock())
        self.requests = Requests(
            OWN,
            lambda namespace: self.servers,
            Mock(present=lambda: self.others, ask=self._forward),
            now=lambda: self.now,
            call_later=self._call_later,
        )
        self._caller = Mock()

    def _call_later(self, seconds: float, call: Callable[..., None], *arguments: Any) -> Any:
        number = next(self._numbers)
        self.timers[number] = self.now + seconds, partial(call, *arguments)
        return Mock(cancel=partial(self.timers.pop, number, None))

    def _forward(self, member: int, request: PassedRequest) -> bool:
        self.forwarded.append(request)
        self.last_asked = member
        return True

    def wait(self, seconds: float) -> None:
        self.now += seconds
        for number, (due, call) in list(self.timers.items()):
            if due <= self.now and self.timers.pop(number, None):
                call()

    def serve(self, credit: int = 0) -> ServingStream:
        return self.servers.add(Mock(is_full=False, receipts=0), 1, TOPIC, credit)

    def ask(self, count: int = 1, timeout_ms: int = 1000) -> None:
        for _ in range(count):
            self.requests.ask(self._caller, TopicRequest(NS, TOPIC, timeout_ms=timeout_ms))

    def time_out(self, count: int = 1, timeout_ms: int = 1000) -> None:
        self.ask(count, timeout_ms)
        self.wait(timeout_ms / 1000 + 0.001)

    def answer(self, server: ServingStream) -> None:
        for name in list(server.pending):
            self.servers.settle(name)
            _, number = parse_question_name(name)
            self.requests.answered(Answered(number, NS, TOPIC, b"", {}, "", False))


def loads(*servers: ServingStream) -> list[int]:
    return [len(server.pending) for server in servers]


@pytest.fixture
def here() -> Member:
    return Member()


def test_a_silent_server_gets_no_requests_however_busy_the_others_are(here: Member) -> None:
    silent, healthy = here.serve(), here.serve()
    here.time_out()
    here.wait(SILENT_SECONDS - 1)
    here.ask(50)
    assert loads(silent, healthy) == [0, 50]


@pytest.mark.parametrize("was_slow", [False, True])
def test_another_member_is_preferred_to_a_silent_server(here: Member, was_slow: bool) -> None:
    here.others = [OTHER]
    if was_slow:
        here.time_out()
        here.forwarded.clear()
    silent = here.serve()
    here.time_out()
    here.ask(5)
    assert (loads(silent), len(here.forwarded)) == ([0], 5)


def test_a_lone_server_still_gets_requests(here: Member) -> None:
    here.others = [OTHER]
    lone = here.serve()
    here.time_out()
    here.ask()
    here.requests.declined(OTHER, here.forwarded.pop().number, is_busy=False)
    assert loads(lone) == [1]


def test_a_silent_server_gets_what_the_others_cannot_take(here: Member) -> None:
    silent, small = here.serve(), here.serve(credit=2)
    here.time_out()
    here.ask(3)
    assert loads(silent, small) == [1, 2]


def test_a_server_that_was_slow_shares_the_load_once_its_client_is_heard(here: Member) -> None:
    slow, other = here.serve(), here.serve()
    here.time_out()
    slow.outlet.receipts += 1
    here.ask(9)
    assert loads(slow, other) == [4, 5]
    here.answer(slow)
    here.answer(other)
    here.ask(10)
    assert loads(slow, other) == [5, 5]
    assert slow.rank(here.now) == other.rank(here.now)


def test_a_burst_of_timeouts_does_not_starve_a_server_afterward(here: Member) -> None:
    slow, other = here.serve(), here.serve()
    here.time_out(80)
    slow.outlet.receipts += 1
    other.record_answer()
    here.ask(9)
    assert loads(slow, other) == [4, 5]


def test_the_member_that_timed_out_last_is_asked_last(here: Member) -> None:
    here.others = [OTHER, OTHER + 1]
    asked = []
    for _ in range(4):
        here.time_out()
        asked.append(here.last_asked)
    assert asked == here.others * 2


def test_a_hung_handler_on_a_live_connection_is_avoided_too(here: Member) -> None:
    hung, healthy = here.serve(), here.serve()
    for _ in range(10):
        here.ask()
        hung.outlet.receipts += 1
        here.answer(healthy)
        here.wait(2)
    assert here.requests.outcomes == Counter(timeout=1, answered=9)


def test_a_timeout_is_forgotten(here: Member) -> None:
    """A server that reads its requests over HTTP sends nothing on that connection."""
    one, other = here.serve(), here.serve()
    here.time_out()
    here.wait(SILENT_SECONDS)
    here.ask(10)
    assert loads(one, other) == [5, 5]


def test_tiny_timeouts_take_no_server_out_of_use(here: Member) -> None:
    one = here.serve()
    here.time_out(20, timeout_ms=5)
    other = here.serve()
    here.ask(9)
    assert loads(one, other) == [4, 5]


def test_a_caller_with_a_tiny_timeout_also_avoids_a_silent_server(here: Member) -> None:
    _, healthy = here.serve(), here.serve()
    for _ in range(10):
        here.ask(timeout_ms=10)
        here.answer(healthy)
        here.wait(1)
    assert here.requests.outcomes == Counter(timeout=1, answered=9)


def test_nothing_is_kept_of_requests_that_have_timed_out(here: Member) -> None:
    silent = here.serve()
    here.time_out(20)
    assert here.timers == here.servers._pending == silent.pending == {}
    assert len(here.requests) == 0


@pytest.mark.medium
async def test_any_call_of_its_client_shows_that_a_server_is_alive(tmp_path: Path) -> None:
    async with (
        running(tmp_path, domains=[API]) as member,
        Client(member.url) as caller,
        Client(member.url) as client,
        client.topics.serve(TOPIC),
    ):
        (server,) = exchange_of(member.node).servers(NS).streams
        now = asyncio.get_running_loop().time
        server.outlet.transport.pause_reading()  # type: ignore[attr-defined]
        with pytest.raises(AnswerTimeout):
            await caller.topics.request(TOPIC, timeout=0.2)
        await until(lambda: server.rank(now()) == (True, 1))
        server.outlet.transport.resume_reading()  # type: ignore[attr-defined]
        await client.kv.get("anything")
        assert server.rank(now()) == (False, 1)
