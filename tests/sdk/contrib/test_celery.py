"""Celery beats that campaign in an election, over Celery's in-memory broker."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from queue import Empty
from typing import Any

import pytest
from celery import Celery
from celery.beat import Service
from celery.exceptions import ImproperlyConfigured
from kombu.connection import Connection

from coordinator_sdk import ConnectFailed, PermissionDenied
from coordinator_sdk.contrib import celery as contrib
from coordinator_sdk.protocol.sessions import SessionClose
from coordinator_sdk.sync import Client, Leadership
from coordinator_sdk.testing import CoordinatorProcess, free_port

pytestmark = [pytest.mark.medium, pytest.mark.process]
HOUR_AGO = datetime.now(UTC) - timedelta(hours=1, minutes=1)


class Fleet:
    """Beats of one application, each with the scheduler that `celery beat -S coordinator` has."""

    def __init__(self, name: str) -> None:
        self.app = Celery(name, broker="memory://")
        self.app.conf.beat_schedule = {"hourly": {"task": f"{name}.report", "schedule": 3600}}
        self.key = f"celery/beat/default/{name}/hourly"
        self._beats: list[contrib.Scheduler] = []

    def beat(self) -> contrib.Scheduler:
        beat: contrib.Scheduler = Service(self.app, scheduler_cls="coordinator").scheduler
        self._beats.append(beat)
        return beat

    def sent(self) -> list[str]:
        """What has been sent since the last look."""
        names: list[str] = []
        with self.app.connection() as connection:
            queue = connection.SimpleQueue("celery")
            while True:
                try:
                    message = queue.get_nowait()
                except Empty:
                    return names
                message.ack()
                names.append(message.headers["task"])

    def close(self) -> None:
        for beat in self._beats:
            beat.close()


@pytest.fixture
def fleet(
    server: CoordinatorProcess, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Fleet]:
    """An application of which no beat runs yet."""
    monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)
    monkeypatch.setattr(contrib, "WAIT_SECONDS", 0.05)
    made = Fleet(request.node.name)
    yield made
    made.close()


def end_session(client: Client, session: int) -> None:
    """End somebody else's session, as the cluster does when its TTL has passed."""

    portal: Any = vars(client)["_portal"]

    async def end() -> None:
        await portal.client._connection.call(SessionClose(session))

    portal.run(end)


def until_it_leads(beat: contrib.Scheduler) -> None:
    while beat.tick() == 0.0:
        pass


def test_only_the_leading_beat_sends(server: CoordinatorProcess, fleet: Fleet) -> None:
    """Only the leading beat sends what is due, and its successor resumes from there at once."""
    with Client(server.url) as client:
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        first, second = fleet.beat(), fleet.beat()
        until_it_leads(first)
        assert second.tick() == 0.0
        assert fleet.sent() == [f"{fleet.app.main}.report"]

        first.close()
        until_it_leads(second)
        assert fleet.sent() == []
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        second.close()
        until_it_leads(first)
        assert fleet.sent() == [f"{fleet.app.main}.report"]


def test_namespaces_have_beats_of_their_own(
    server: CoordinatorProcess, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What the beat of one namespace has sent does not count in another one."""
    with Client(server.url) as client:
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        with monkeypatch.context() as patch:
            patch.setattr(
                contrib.Scheduler, "make_client", lambda beat: Client(namespace="staging/eu")
            )
            other = fleet.beat()
            until_it_leads(other)
        until_it_leads(fleet.beat())
        assert fleet.sent() == [f"{fleet.app.main}.report"]
        assert client.kv.get(fleet.key.replace("default", "staging%2Feu")) is not None


def test_a_team_keeps_the_run_times_under_its_prefix(
    server: CoordinatorProcess, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its roles allow no other keys."""
    monkeypatch.setattr(contrib.Scheduler, "key_prefix", "shop/beat/")
    with Client(server.url) as client:
        client.kv.put(fleet.key.replace("celery/beat/", "shop/beat/"), HOUR_AGO.isoformat())
        until_it_leads(fleet.beat())
        assert fleet.sent() == [f"{fleet.app.main}.report"]
        assert client.kv.get(fleet.key) is None


def test_a_new_entry_has_its_first_run_after_its_interval(
    server: CoordinatorProcess, fleet: Fleet
) -> None:
    """A new entry counts from when a beat first sees it, and a removed one is forgotten."""
    with Client(server.url) as client:
        client.kv.put(fleet.key + "-before", HOUR_AGO.isoformat())
        before = datetime.now(UTC)
        until_it_leads(fleet.beat())
        assert fleet.sent() == []
        cleanup, noted = client.kv.range(prefix=f"celery/beat/default/{fleet.app.main}/").kvs
        assert cleanup.key.endswith(b"/celery.backend_cleanup")
        assert noted.key.decode() == fleet.key
        assert before <= datetime.fromisoformat(noted.value.decode()) <= datetime.now(UTC)


def test_a_beat_that_was_replaced_sends_nothing(
    server: CoordinatorProcess, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A beat that has lost its leadership and does not know yet is refused before it sends."""
    with Client(server.url) as client:
        beat = fleet.beat()
        until_it_leads(beat)
        term: Any = beat._term
        monkeypatch.setattr(type(term), "check", lambda term: None)
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        beat.schedule["hourly"].last_run_at = HOUR_AGO
        beat._heap = None
        end_session(client, term.guard().session)
        beat.tick()
        assert fleet.sent() == []
        until_it_leads(beat)
        assert fleet.sent() == [f"{fleet.app.main}.report"]


def test_a_beat_waits_for_the_cluster(
    server: CoordinatorProcess, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """A beat that can't reach the cluster says so once, and leads as soon as it can."""
    monkeypatch.setattr(contrib, "AGAIN_SECONDS", 0.0)
    with Client(server.url) as client:
        tries = iter([ConnectFailed("nobody"), ConnectFailed("nobody"), PermissionDenied("no")])

        def lead() -> Leadership:
            for error in tries:
                raise error
            return client.elections.lead("beat")

        candidacy = contrib.Candidacy(lead)
        candidacy.start()
        candidacy.join()
        assert candidacy.term is not None
        assert candidacy.term.held
    assert [record.getMessage() for record in caplog.records if "yet" in record.getMessage()] == [
        "beat: Cannot join the election yet: nobody",
        "beat: Cannot join the election yet: no",
    ]


def test_the_cleanup_of_results_is_scheduled(fleet: Fleet) -> None:
    """A result backend that does not expire results gets Celery's daily cleanup."""
    fleet.app.conf.result_backend = "db+sqlite://"
    assert set(fleet.beat().schedule) == {"hourly", "celery.backend_cleanup"}


def test_a_beat_without_a_broker_resigns(
    server: CoordinatorProcess, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The task that it could not send stays due, and the standby sends it."""
    monkeypatch.setattr(contrib, "AGAIN_SECONDS", 0.01)
    with Client(server.url) as client:
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        first = fleet.beat()
        first.connection = Connection(f"amqp://127.0.0.1:{free_port()}")
        until_it_leads(first)
        assert client.elections.get(first.election).leader is None
        until_it_leads(fleet.beat())
        assert fleet.sent() == [f"{fleet.app.main}.report"]


def test_a_beat_resigns_when_its_broker_is_lost_while_sending(
    server: CoordinatorProcess, fleet: Fleet, monkeypatch: pytest.MonkeyPatch
) -> None:
    """After a failed send it keeps leading only if it can connect again."""
    monkeypatch.setattr(contrib, "AGAIN_SECONDS", 0.01)

    def lose_broker(*args: Any, **options: Any) -> None:
        fleet.app.conf.broker_write_url = f"amqp://127.0.0.1:{free_port()}"
        raise ConnectionResetError

    monkeypatch.setattr(fleet.app, "send_task", lose_broker)
    with Client(server.url) as client:
        client.kv.put(fleet.key, HOUR_AGO.isoformat())
        beat = fleet.beat()
        until_it_leads(beat)
        assert client.elections.get(beat.election).leader is None


def test_a_beat_hands_over_on_request(server: CoordinatorProcess, fleet: Fleet) -> None:
    """A planned hand-over replaces the leading beat with another."""
    with Client(server.url) as client:
        first, second = fleet.beat(), fleet.beat()
        until_it_leads(first)
        second.tick()
        election = first.election
        while not client.elections.get(election).waiting:
            pass
        client.elections.hand_over(election, within=30)
        while first._term is not None:
            first.tick()
        until_it_leads(second)
        assert second._term is not None


@pytest.mark.usefixtures("fleet")
def test_an_application_without_a_name_is_refused() -> None:
    beat = Service(Celery(broker="memory://"), scheduler_cls="coordinator").scheduler
    with closing(beat), pytest.raises(ImproperlyConfigured):
        beat.tick()
