"""Signals and requests as programs send, read and answer them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import (
    AnswerFailed,
    AnswerTimeout,
    Client,
    ConnectionLost,
    InvalidRequest,
    NotHeld,
    NotServed,
    OutcomeUnknown,
    Question,
    Unavailable,
    signals,
    sync,
)
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, running


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    """Run a coordinator."""
    with running() as process:
        yield process


@pytest.fixture
async def client(member: CoordinatorProcess) -> AsyncIterator[Client]:
    """Connect a client to it."""
    async with Client(member.url) as connected:
        yield connected


def cut(client: Client) -> None:
    """Break the connection of a client."""
    socket = client._connection._socket
    assert socket is not None
    socket.abort(ConnectionLost("cut by the test"))


async def test_a_slow_reader_learns_how_many_signals_it_lost(client: Client) -> None:
    """A slow listener buffers no more signals than its credit; the dropped ones are counted."""
    async with client.topics.listen("a", credit=10) as listener:
        for number in range(30):
            await client.topics.signal("a", str(number))
        heard = [int((await anext(listener)).payload) for _ in range(10)]
        assert heard == list(range(10))
        await client.topics.signal("a", "last")
        assert (await anext(listener)).payload == b"last"
        assert listener.lost == 20


async def test_a_listener_reconnects_after_a_broken_connection(
    member: CoordinatorProcess, client: Client
) -> None:
    """A listener reconnects automatically; what was sent meanwhile is not repeated."""
    async with Client(member.url) as other, other.topics.listen("b") as listener:
        await client.topics.signal("b", "1")
        assert (await anext(listener)).payload == b"1"
        cut(other)
        following = asyncio.ensure_future(anext(listener))
        while not following.done():
            await client.topics.signal("b", "2")
        assert (await following).payload == b"2"
        assert listener.resumes == 1


async def test_a_request_is_answered_once_when_its_body_ends(client: Client) -> None:
    """A request is answered once: with the reply, with nothing, or with the error of the body."""
    async with client.topics.serve("c") as questions:

        async def serve() -> None:
            async with await anext(questions) as question:
                assert (question.topic, question.payload) == ("c", b"first")
                assert 0 < question.remaining <= 30
                await question.reply("1", headers={"unit": "m"})
                with pytest.raises(NotHeld):
                    await question.reply("2")
            async with await anext(questions):
                pass
            with pytest.raises(ZeroDivisionError):
                async with await anext(questions):
                    _ = 1 / 0
            await (await anext(questions)).fail("closed on Sundays")

        serving = asyncio.ensure_future(serve())
        answer = await client.topics.request("c", "first", timeout=30)
        assert (answer.payload, answer.headers) == (b"1", {"unit": "m"})
        assert (await client.topics.request("c", timeout=30)).payload == b""
        with pytest.raises(AnswerFailed, match="'c' failed: ZeroDivisionError: division by zero"):
            await client.topics.request("c", timeout=30)
        with pytest.raises(AnswerFailed, match="closed on Sundays"):
            await client.topics.request("c", timeout=30)
        await serving


async def test_a_failing_serve_loop_reports_to_the_caller(
    client: Client, member: CoordinatorProcess
) -> None:
    """A loop that fails while it has a request reports the error to the caller, in threads too."""

    async def serve() -> None:
        async with client.topics.serve("broken") as questions:
            async for question in questions:
                raise KeyError(question.payload.decode())

    def serve_in_thread() -> None:
        with sync.Client(member.url) as other, other.topics.serve("broken") as questions:
            for question in questions:
                raise KeyError(question.payload.decode())

    for serving in (serve(), asyncio.to_thread(serve_in_thread)):
        task = asyncio.ensure_future(serving)
        with pytest.raises(AnswerFailed, match="KeyError: 'EUR'"):
            await until_served(client, "broken", "EUR")
        with pytest.raises(KeyError):
            await task


async def until_served(client: Client, topic: str, payload: str) -> None:
    """Ask until somebody serves the topic."""
    while True:
        try:
            await client.topics.request(topic, payload, timeout=30)
            return
        except NotServed:
            pass


async def test_a_function_answers_until_it_is_cancelled(
    client: Client, caplog: pytest.LogCaptureFixture
) -> None:
    """A handler's result is the answer; its exception is logged and reported, and serving
    continues."""
    is_at_work, both = asyncio.Event(), asyncio.Barrier(2)

    async def answer(question: Question) -> Any:
        match question.payload:
            case b"fail":
                raise ValueError("no such currency")
            case b"huge":
                return b"x" * 2_000_000
            case b"both":
                await both.wait()
            case b"wait":
                is_at_work.set()
                await asyncio.Event().wait()
        return question.payload[::-1]

    questions = await client.topics.serve("d").open()
    serving = asyncio.ensure_future(questions.handle(answer, workers=2))
    with pytest.raises(AnswerFailed, match="no such currency"):
        await client.topics.request("d", "fail", timeout=30)
    assert "a request on 'd' failed" in caplog.text
    with pytest.raises(AnswerFailed, match="RequestTooLarge"):
        await client.topics.request("d", "huge", timeout=30)
    both_requests = (client.topics.request("d", "both", timeout=30) for _ in range(2))
    assert [reply.payload for reply in await asyncio.gather(*both_requests)] == [b"htob"] * 2
    waiting = asyncio.ensure_future(client.topics.request("d", "wait", timeout=30))
    await is_at_work.wait()
    serving.cancel()
    with pytest.raises(AnswerFailed, match="the work was stopped"):
        await waiting
    await asyncio.wait([serving])
    with pytest.raises(NotServed):
        await client.topics.request("d", timeout=30)
    with pytest.raises(InvalidRequest, match="not asynchronous"):
        await client.topics.serve("d").handle(str)  # type: ignore[arg-type]


async def test_closing_leaves_unread_requests_to_others(
    member: CoordinatorProcess, client: Client
) -> None:
    """A server that stops passes its unread requests on to the others."""
    async with Client(member.url) as other:
        questions = await client.topics.serve("e").open()
        asking = [asyncio.ensure_future(other.topics.request("e", timeout=30)) for _ in range(3)]
        first = await anext(questions)
        while len(questions._stream.items) < 2:  # noqa: ASYNC110
            await asyncio.sleep(0)
        async with other.topics.serve("e") as successor:
            await first.reply("old")
            await questions.close()
            for _ in range(2):
                await (await anext(successor)).reply("new")
            answers = sorted([(await reply).payload for reply in asking])
    assert answers == [b"new", b"new", b"old"]


async def test_a_request_is_never_sent_again(member: CoordinatorProcess, client: Client) -> None:
    """If the connection breaks or the time is up, the caller learns that the outcome is unknown."""
    async with Client(member.url) as caller, client.topics.serve("f") as questions:
        asking = asyncio.ensure_future(caller.topics.request("f", "once", timeout=30))
        await anext(questions)
        cut(caller)
        with pytest.raises(OutcomeUnknown, match="may have been handled"):
            await asking
        with pytest.raises(AnswerTimeout):
            await caller.topics.request("f", "late", timeout=0.001)
        await caller.topics.signal("f")  # The connection stands again.
        assert b"once" not in [question.payload for question, _ in questions._stream.items]


@pytest.mark.medium
def test_threads_signal_and_answer(member: CoordinatorProcess) -> None:
    """The synchronous client has the same calls."""
    with sync.Client(member.url) as client:
        with client.topics.listen("g") as listener:
            client.topics.signal("g", "1")
            assert next(listener).payload == b"1"
            assert listener.lost == 0
        questions = client.topics.serve("h").open()

        def answer(question: sync.Question) -> str | None:
            if question.payload == b"fail":
                raise ValueError("no such currency")
            if question.payload == b"reply":
                question.reply("by hand")
            return question.payload.decode() * 2

        serving = threading.Thread(target=questions.handle, args=[answer], kwargs={"workers": 2})
        serving.start()
        assert client.topics.request("h", "ab", timeout=30).payload == b"abab"
        assert client.topics.request("h", "reply", timeout=30).payload == b"by hand"
        with pytest.raises(AnswerFailed, match="no such currency"):
            client.topics.request("h", "fail", timeout=30)
        questions.close()
        serving.join()
        with pytest.raises(NotServed):
            client.topics.request("h", timeout=30)


@pytest.mark.process
@pytest.mark.timeout(120)
@pytest.mark.slow
async def test_not_served_waits_for_a_member_that_is_out_of_reach(tmp_path: Path) -> None:
    """A silent member may have servers, so the request is retried; a stopped one has none."""
    cluster = ClusterProcess(tmp_path, 3)
    try:
        await asyncio.to_thread(cluster.start)
        leader = await asyncio.to_thread(cluster.leader)
        silent = next(one for one in cluster.members if one is not leader)
        async with Client(leader.url) as client:

            async def until_unavailable() -> None:
                while True:
                    try:
                        await client.topics.request("nobody", timeout=0.3)
                    except (AnswerTimeout, OutcomeUnknown):
                        continue  # The link to the member has not timed out yet.
                    except Unavailable:
                        return

            with pytest.raises(NotServed):
                await client.topics.request("nobody", timeout=100)
            silent.pause()
            await until_unavailable()
            patient = asyncio.ensure_future(client.topics.request("nobody", timeout=100))
            await until_unavailable()
            await until_unavailable()
            assert not patient.done()
            await asyncio.to_thread(silent.kill)
            with pytest.raises(NotServed):
                await patient
    finally:
        await asyncio.to_thread(cluster.kill)


async def test_a_request_that_reached_no_server_is_repeated_with_the_rest_of_its_time(
    client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It fails once too little time is left for another try."""
    clock, timeouts = [100.0], []

    async def fail_after_a_second(body: Any, limit: float) -> None:
        timeouts.append(body.timeout_ms)
        clock[0] += 1
        raise Unavailable("a member is unreachable")

    monkeypatch.setattr(signals, "now", lambda: clock[0])
    monkeypatch.setattr(signals, "_RETRY_SECONDS", 1 / 64)
    monkeypatch.setattr(client._connection, "call_once", fail_after_a_second)
    with pytest.raises(Unavailable):
        await client.topics.request("price", b"", timeout=3)
    assert timeouts == pytest.approx([3000, 1984, 984], abs=1)
