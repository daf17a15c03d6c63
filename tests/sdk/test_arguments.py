"""Invalid arguments."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from coordinator_sdk import Client, InvalidRequest

SPAN: Any = "5s"
ONE: Any = "one"
NUMBER: Any = 5

MISTAKES: dict[str, Callable[[Any], Any]] = {
    "ttl of a lock": lambda client: client.locks.lock("l", ttl=SPAN),
    "ttl of a leadership": lambda client: client.elections.lead("e", ttl=ONE),
    "ttl of a registration": lambda client: client.services.register("web", ttl=None),
    "session": lambda client: client.locks.lock("l", session=NUMBER),
    "tags": lambda client: client.services.register("web", tags=ONE),
    "tags of bytes": lambda client: client.services.register("web", tags=b"one"),
    "metadata": lambda client: client.services.register("web", metadata=["a"]),
    "statuses": lambda client: client.services.watch("web", statuses=ONE),
    "credit of a watch": lambda client: client.kv.watch("k", credit=ONE),
    "credit of a subscription": lambda client: client.topics.subscribe("t", credit=ONE),
    "credit of a listener": lambda client: client.topics.listen("t", credit=ONE),
    "credit of a server": lambda client: client.topics.serve("t", credit=ONE),
    "endpoint": lambda client: type(client)(["http://127.0.0.1:1"]),
    "timeout": lambda client: type(client)("http://127.0.0.1:1", timeout=SPAN),
    "connect_timeout": lambda client: type(client)("http://127.0.0.1:1", connect_timeout=ONE),
}


@pytest.mark.parametrize("mistake", MISTAKES)
async def test_a_wrong_argument_type_is_rejected_at_once(client: Client, mistake: str) -> None:
    """An argument of the wrong type is rejected at once, by name."""
    name = mistake.split()[0]
    with pytest.raises(InvalidRequest, match=f"^{name}: ") as caught:
        MISTAKES[mistake](client)
    assert caught.value.details == {"field": name}


WAITING: dict[str, Callable[[Client], Any]] = {
    "ttl of a session": lambda client: client.sessions.open(SPAN),
    "ttl of a lease": lambda client: client.leases.grant(SPAN),
    "metadata": lambda client: client.sessions.open(5, metadata=ONE),
    "lease": lambda client: client.kv.put("k", lease=ONE),
    "sort_by": lambda client: client.kv.range("k", sort_by=ONE),
    "tags": lambda client: client.services.discover("web", tags=ONE),
    "peer_urls": lambda client: client.cluster.add_member(ONE),
    "headers": lambda client: client.topics.publish("t", b"", headers=ONE),
}


@pytest.mark.parametrize("mistake", WAITING)
async def test_a_wrong_argument_type_is_rejected_when_awaited(client: Client, mistake: str) -> None:
    """An argument of the wrong type is never sent."""
    name = mistake.split()[0]
    with pytest.raises(InvalidRequest, match=f"^{name}: "):
        await WAITING[mistake](client)
