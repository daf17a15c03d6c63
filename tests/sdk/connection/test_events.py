"""What a client reports about itself, as log lines and as events for the program."""

from __future__ import annotations

import asyncio
import logging
import subprocess
import sys
import threading
from collections.abc import Callable
from typing import Any

import pytest

from coordinator_sdk import Client, ClientEvent, InvalidRequest, RetryPolicy
from coordinator_sdk._connection.events import EventReporter, Outage
from coordinator_sdk.sync import Client as SyncClient
from tests.sdk.server import FakeServer

URLS = ["http://a:1", "http://b:1"]
REFUSED = ConnectionRefusedError()


class EventRecorder:
    """Takes in events, and waits for them."""

    def __init__(self) -> None:
        self.events: list[ClientEvent] = []

    def __call__(self, event: ClientEvent) -> None:
        self.events.append(event)

    @property
    def kinds(self) -> list[str]:
        return [event.kind for event in self.events]

    async def until(self, kind: str) -> ClientEvent:
        """Wait for an event of a kind."""
        while kind not in self.kinds:  # noqa: ASYNC110 - it comes from another thread
            await asyncio.sleep(0.001)
        return self.events[self.kinds.index(kind)]


@pytest.fixture
def log(caplog: pytest.LogCaptureFixture) -> Callable[[], list[tuple[str, str]]]:
    """Level and text of what the SDK has logged."""
    caplog.set_level(logging.DEBUG, "coordinator_sdk")
    return lambda: [(record.levelname, record.getMessage()) for record in caplog.records]


def test_an_outage_logs_only_a_few_lines(log: Callable[[], list[tuple[str, str]]]) -> None:
    """A five-minute outage is logged with its cause and duration, not with one line per attempt."""
    outage = Outage(EventReporter())
    outage.end(URLS[0], 10.0)
    outage.begin(ConnectionResetError("reset"), 20.0, is_move=False)
    for number in range(1000):
        url = URLS[number % 2]
        outage.add(url, REFUSED, 20.0 + 0.3 * number, URLS, is_refusal=False)
    outage.end(URLS[1], 320.0)
    assert log() == [
        ("INFO", "connected to http://a:1"),
        ("INFO", "the connection to http://a:1 was lost: reset"),
        (
            "WARNING",
            (
                "no coordinator can be reached; still trying "
                "(http://a:1: refuses connections; http://b:1: refuses connections)"
            ),
        ),
        ("WARNING", "connected to http://b:1 after 300.0 s"),
    ]


def test_only_a_reported_outage_ends_with_a_warning(
    log: Callable[[], list[tuple[str, str]]],
) -> None:
    """A quick reconnection stays out of the default log, but a leader's return appears in it."""
    reporter = EventReporter()
    outage = Outage(reporter)
    outage.begin(ConnectionResetError("reset"), 20.0, is_move=False)
    outage.end(URLS[0], 20.1)
    reporter.report("leader_found", "there is a leader")
    assert [level for level, _ in log()] == ["INFO", "INFO", "WARNING"]


def test_a_move_to_another_member_is_not_logged(log: Callable[[], list[tuple[str, str]]]) -> None:
    """A move to another member is logged only if that member does not answer."""
    outage = Outage(EventReporter())
    outage.end(URLS[0], 10.0)
    outage.begin(ConnectionResetError("it has no leader"), 20.0, is_move=True)
    outage.end(URLS[1], 20.1)
    assert len(log()) == 1
    outage.begin(ConnectionResetError("it has no leader"), 30.0, is_move=True)
    outage.add(URLS[0], REFUSED, 30.1, URLS, is_refusal=False)
    assert [text for _, text in log()[1:]] == [
        "the connection to http://b:1 was lost: it has no leader"
    ]


def test_a_refusing_endpoint_is_logged_once(log: Callable[[], list[tuple[str, str]]]) -> None:
    """A bad certificate is logged once per outage of its endpoint, even if another one serves; a
    program that waits for the first connection gets only the error."""
    outage = Outage(EventReporter())
    outage.is_awaited = True
    expired = ConnectionError("http://a:1 shows a certificate that has expired")
    outage.add(URLS[0], expired, 1.0, URLS, is_refusal=True)
    assert log() == []
    outage.end(URLS[1], 2.0)
    assert log()[0] == ("WARNING", str(expired))
    outage.begin(ConnectionResetError("reset"), 3.0, is_move=False)
    outage.add(URLS[0], expired, 4.0, URLS, is_refusal=True)
    assert [text for _, text in log()].count(str(expired)) == 1


@pytest.mark.production
async def test_on_event_receives_events_in_order(
    server: FakeServer, fast: RetryPolicy, caplog: pytest.LogCaptureFixture
) -> None:
    """A lost connection, a lost session with what was attached to it, and the new registration are
    reported in the order in which they happened, as they are logged."""
    caplog.set_level(logging.INFO, "coordinator_sdk")
    recorder = EventRecorder()
    async with Client(server.url, retry=fast, on_event=recorder) as client:
        assert (await recorder.until("connected")).facts["endpoint"] == server.url
        server.drop()
        await recorder.until("disconnected")
        registration = await client.services.register("web", instance="one")
        lock = await client.locks.lock("nightly").acquire()
        session = registration.session
        assert session is not None
        assert session is lock.session
        server.cluster.expire(session.id)
        session._renewal.lose("no renewal was acknowledged")
        again = await recorder.until("registered_again")
        other = await client.locks.lock("daily").acquire()
        await client.locks.force_release("daily", "it is stuck")
        await other.lost.wait()
        assert (
            await recorder.until("taken_away")
        ).message == "lock 'daily' was revoked: it is stuck"
        assert (again.facts["service"], again.facts["instance"]) == ("web", "one")
    assert recorder.kinds == [
        "connected",
        "disconnected",
        "connected",
        "session_lost",
        "registered_again",
        "taken_away",
    ]
    lost = recorder.events[3]
    assert lost.message == (
        "a session was lost, along with registration web/one, lock 'nightly': "
        "no renewal was acknowledged"
    )
    [record] = [record for record in caplog.records if record.getMessage() == lost.message]
    assert record.levelname == "WARNING"
    assert (record.__dict__["event"], record.__dict__["session"]) == (
        "session_lost",
        f"{session.id:016x}",
    )


@pytest.mark.parametrize("kind", ["ordinary", "asynchronous", "lambda"])
@pytest.mark.production
async def test_a_listener_that_hangs_or_raises_is_harmless(
    server: FakeServer, fast: RetryPolicy, caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    """The client keeps working while its listener hangs, and delivers the rest once it has
    raised."""
    go_on, is_called = threading.Event(), asyncio.Event()
    loop, kinds = asyncio.get_running_loop(), list[str]()

    def hang(event: ClientEvent) -> None:
        kinds.append(event.kind)
        loop.call_soon_threadsafe(is_called.set)
        go_on.wait()
        raise ValueError("a mistake of the program")

    async def hang_too(event: ClientEvent) -> None:
        await asyncio.to_thread(hang, event)

    listeners: dict[str, Any] = {
        "ordinary": hang,
        "asynchronous": hang_too,
        "lambda": lambda event: hang_too(event),
    }
    listener = listeners[kind]
    async with Client(server.url, retry=fast, on_event=listener) as client:
        await is_called.wait()
        server.drop()
        await client.kv.put("a", "1")
        assert kinds == ["connected"]
        go_on.set()
        while len(kinds) < 3:  # noqa: ASYNC110 - it comes from another thread
            await asyncio.sleep(0.001)
        while len([r for r in caplog.records if r.exc_info]) < 3:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
    assert kinds == ["connected", "disconnected", "connected"]


@pytest.mark.production
async def test_the_sync_client_delivers_events(
    server: FakeServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The synchronous client calls an ordinary function, for the final events too."""
    monkeypatch.setattr("coordinator_sdk._connection.events.LAST_EVENTS_SECONDS", 60)
    recorder = EventRecorder()

    def use() -> None:
        with SyncClient(server.url, on_event=recorder) as client:
            client.kv.put("a", "1")

    await asyncio.to_thread(use)
    assert recorder.kinds == ["connected"]


@pytest.mark.medium
def test_warnings_show_without_logging_setup() -> None:
    """A program that has not set up logging shows the warnings, and only these."""
    program = (
        "from coordinator_sdk._connection.events import EventReporter; "
        "EventReporter().report('connected', 'all is well'); "
        "EventReporter().report('session_lost', 'it is gone')"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "it is gone\n")


def test_on_event_must_be_callable() -> None:
    """`on_event` has to be callable."""
    with pytest.raises(InvalidRequest, match="on_event: expected a function"):
        Client(on_event="print")  # type: ignore[arg-type]
