"""Warnings about objects that were never awaited or entered."""

from __future__ import annotations

import warnings
from collections.abc import Callable
from unittest import mock

import pytest

from coordinator_sdk import Client, NotHeld, sync
from tests.sdk.server import fake_server

MADE = {
    "share of 'a'": "client.groups.share('a', 4)",
    "KeyWatch": "client.kv.watch('a')",
    "ServiceWatch": "client.services.watch('a')",
    "ElectionWatch": "client.elections.observe('a')",
    "Subscription": "client.topics.subscribe('a')",
    "the consumer of 'a'": "client.topics.consume('a', group='a')",
    "a local copy": "client.cache('a')",
    "limit 'a'": "client.limits.rate('a', 1).take()",
}
AWAITED = {
    "service 'a'": "client.services.register('a')",
    "a session": "client.sessions.open()",
    "a lease": "client.leases.grant(5)",
}


def warned(code: str, client: object) -> str:
    """Run a line of a program, and return the warning, which names that line."""
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        exec(compile(f"\n{code}\n", "app.py", "exec"), {"client": client, "__name__": "app"})
    [warning] = caught
    assert issubclass(warning.category, RuntimeWarning)
    assert (warning.filename, warning.lineno) == ("app.py", 2)
    return str(warning.message)


@pytest.mark.parametrize("what", [*MADE, *AWAITED])
def test_an_unawaited_object_warns_where_it_was_created(what: str) -> None:
    """The warning names the line that creates an object and neither awaits nor enters it."""
    text = warned((MADE | AWAITED)[what], Client())
    assert text.startswith(f"{what} was never ")
    assert "`async " in text


@pytest.mark.parametrize("what", AWAITED)
def test_a_kept_awaitable_warns_later(what: str) -> None:
    """An object that was kept and never awaited is reported at the line that created it."""
    assert warned(f"kept = {AWAITED[what]}\n\nkept = None", Client()).startswith(what)


@pytest.mark.parametrize("what", MADE)
def test_the_synchronous_client_warns_too(what: str) -> None:
    """The synchronous client warns too, in its own words."""
    text = warned(MADE[what], sync.Client())
    assert text.startswith(f"{what} was never ")
    assert "async" not in text


def test_a_decorator_counts_as_used() -> None:
    """A lock or a limit that decorates a function counts as used."""
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        for client, keyword in ((Client(), "async "), (sync.Client(), "")):
            for maker in (
                "locks.lock('a')",
                "locks.semaphore('a', limit=2)",
                "limits.rate('a', 1)",
            ):
                exec(f"@client.{maker}\n{keyword}def work(): ...", {"client": client})


async def test_used_or_kept_objects_do_not_warn() -> None:
    """No warning is given for what was entered, awaited, or kept for a case that did not arise."""
    async with fake_server() as fake, Client(fake.url) as client:
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            for code in MADE.values():
                exec(f"kept = {code}\n\nkept = None", {"client": client})
            for code in AWAITED.values():
                async with eval(code):
                    pass
                await eval(code)
            async with client.locks.lock("a"), client.kv.watch("a"), client.cache("a"):
                pass


def test_an_object_whose_creation_was_interrupted_does_not_warn() -> None:
    """A timeout or a signal can end the call before the program receives the object."""

    def run_interrupted(work: Callable[[], object]) -> None:
        work()
        raise TimeoutError

    client = sync.Client()
    with (
        mock.patch.object(vars(client)["_portal"], "run_now", run_interrupted),
        mock.patch.object(vars(client)["_portal"], "run_here", run_interrupted),
        warnings.catch_warnings(record=True) as caught,
    ):
        warnings.simplefilter("always")
        with pytest.raises(TimeoutError):
            exec(MADE["KeyWatch"], {"client": client})
    assert caught == []


@pytest.mark.parametrize(
    "code",
    [
        "locks.lock('a')",
        "locks.lock('a', reentrant=True)",
        "locks.all('a', 'b')",
        "locks.semaphore('a', limit=2)",
        "elections.lead('a')",
        "groups.join('a', size=2)",
    ],
)
@pytest.mark.parametrize("kind", [Client, sync.Client])
def test_an_unused_grant_raises_at_its_next_use_instead_of_warning(kind: type, code: str) -> None:
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter("always")
        exec(f"client.{code}", {"client": kind()})
    assert caught == []
    for use in ("check", "guard"):
        with pytest.raises(NotHeld):
            exec(f"client.{code}.{use}()", {"client": kind()})
