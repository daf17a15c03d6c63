"""Logins that are still being verified do not count as failures, and allow no further guesses."""

import asyncio
from pathlib import Path

import pytest

from coordinator.api.login.credentials.limiter import PAIR_BURST, USER_BURST, WAITING_MAX
from coordinator_sdk.errors import Unauthenticated
from tests.support.users import PASSWORD, guarded

pytestmark = [pytest.mark.medium, pytest.mark.own_authentication]

ORIGIN = "192.0.2.1:1"


@pytest.mark.parametrize("addresses", [1, 2 * USER_BURST])
async def test_a_fleet_logs_in_at_once(tmp_path: Path, addresses: int) -> None:
    """It is larger than every burst."""
    async with guarded(tmp_path) as server:
        await server.add_user("app")
        verify = server.member.serving.authenticator.verify_password
        origins = [f"192.0.2.{number % addresses}:1" for number in range(2 * USER_BURST)]
        assert all(await asyncio.gather(*(verify("app", PASSWORD, one) for one in origins)))


@pytest.mark.parametrize("password", [PASSWORD, "wrong"])
async def test_an_abandoned_login_counts_only_if_it_is_wrong(tmp_path: Path, password: str) -> None:
    """Clients leave when another member answers first."""
    async with guarded(tmp_path) as server:
        await server.add_user("app")
        authenticator = server.member.serving.authenticator
        authenticator._limiter._clock = lambda: 1e9
        verify = authenticator.verify_password
        logins = [asyncio.create_task(verify("app", password, ORIGIN)) for _ in range(PAIR_BURST)]
        for login in logins:
            asyncio.get_running_loop().call_soon(login.cancel)
        await asyncio.wait(logins)
        await asyncio.gather(verify("app", PASSWORD, ORIGIN), return_exceptions=True)
        assert authenticator.logins["too many failures"] == (password != PASSWORD)


async def test_concurrent_guesses_get_only_the_burst(tmp_path: Path) -> None:
    """The queue of those that wait is bounded too."""
    async with guarded(tmp_path) as server:
        authenticator = server.member.serving.authenticator
        authenticator._limiter._clock = lambda: 1e9
        count = PAIR_BURST + WAITING_MAX + 1
        guesses = [authenticator.verify_password("root", "wrong", ORIGIN) for _ in range(count)]
        errors = await asyncio.gather(*guesses, return_exceptions=True)
        assert sum(isinstance(error, Unauthenticated) for error in errors) == PAIR_BURST
        assert authenticator.logins["too many failures"] == WAITING_MAX
        assert authenticator.logins["busy"] == 1
