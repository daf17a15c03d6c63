"""Which answers the search for the primary trusts, in orders that real servers rarely produce."""

import asyncio
from contextlib import closing, suppress
from unittest.mock import Mock

import pytest

from coordinator.engines.postgres.dialer import Dialer
from coordinator.engines.postgres.server import IsStandby, PostgresServer, Session
from coordinator.engines.shared.core.ports import LogUnreachable


@pytest.mark.slow
@pytest.mark.parametrize("was_in_use", [True, False])
async def test_a_standbys_answer_from_before_a_restart_is_not_trusted(monkeypatch, was_in_use):
    """The standby may have been promoted since, and the restarted server would serve stale data."""
    answers = asyncio.Queue[IsStandby]()
    start_time = 1

    async def open_session(host, port):
        if host == "standby":
            raise await answers.get()
        return Session(Mock(), (host, port), start_time, is_read_only=True)

    server = PostgresServer("postgresql://primary,standby/coordinator")
    server.start_time = start_time if was_in_use else 0
    monkeypatch.setattr(server, "open_session", open_session)
    with closing(Dialer(server)) as dialer:
        with suppress(LogUnreachable):
            await dialer.connect()
        answers.put_nowait(IsStandby("before the restart"))
        start_time = 2
        with pytest.raises(LogUnreachable, match="may be outdated"):
            await dialer.connect()
        answers.put_nowait(IsStandby("after the restart"))
        assert (await dialer.connect()).start_time == 2
