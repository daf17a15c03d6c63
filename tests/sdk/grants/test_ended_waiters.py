"""A waiter whose session is ended by an operator, with a real member in virtual time."""

import asyncio

import pytest

from coordinator_sdk import AcquireTimeout, Client, SessionLost
from tests.sdk.connection.real_member import URL, RealMember, play

pytestmark = [pytest.mark.own_authentication, pytest.mark.medium]


@pytest.mark.parametrize("kind", ["elections", "locks"])
def test_a_waiter_learns_that_its_session_has_ended_and_can_ask_again(kind: str) -> None:
    async def scene(_: RealMember) -> None:
        async with Client(URL) as client:
            request = client.elections.lead if kind == "elections" else client.locks.lock
            async with request("name", ttl=60):
                waiter = request("name", timeout=30)
                waiting = asyncio.create_task(waiter.__aenter__())
                await asyncio.sleep(1)
                assert waiter.session is not None
                await client.sessions.end(waiter.session.id)
                with pytest.raises(SessionLost) as ended:
                    await waiting
                assert isinstance(ended.value, AcquireTimeout)
                assert ended.value.code == AcquireTimeout.code

                with pytest.raises(AcquireTimeout) as late:
                    await request("name", timeout=1).__aenter__()
                assert not isinstance(late.value, SessionLost)

    play(scene, 1, ("locks", "elections"))
