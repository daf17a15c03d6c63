"""Clients that log tokens out, and check that every member refuses them from then on.

They also create API keys, and have the expired ones removed.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from coordinator.api.login.credentials.proof import Proof
from coordinator.api.login.credentials.revoked_tokens import is_logged_out
from coordinator.state.permissions import logouts
from coordinator.wire.command import ApiKeysExpire, LogoutsExpire, TokenRevoke
from coordinator_sdk.protocol.auth import ApiKeyCreate, UserAdd
from tests.simulation.client import Client, Refused
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.workload import Workload

USER = "ana"


async def log_out(work: Workload, client: Client) -> None:
    """Revoke tokens and drop logouts, by clocks that disagree, until the run ends."""
    with suppress(Refused):
        await client.change(UserAdd(USER, no_password=True))
    rng, revoked = client.rng, list[Proof]()
    while not work.is_ending:
        now_ms = int(client.loop.now * 1000)
        proof = Proof(USER, 0, "", now_ms + 2000, token=rng.randbytes(16), issued_ms=now_ms)
        command = TokenRevoke(USER, proof.token, now_ms, proof.expires_ms, is_external=True)
        if await client.change_plainly(command):
            work.counts["logouts"] += 1
            revoked.append(proof)
        if rng.random() < 0.3:
            await client.change_plainly(LogoutsExpire([USER], now_ms + rng.randrange(3000)))
        if rng.random() < 0.3:
            await expire_key(client)
        if await client.read(partial(accepts_any, revoked)):
            client.record.violate("a token is valid after its logout")
            return
        await work.pause()


async def expire_key(client: Client) -> None:
    """Create an API key that has expired or never does; all members must treat it alike."""
    key, expires_ms = client.rng.randrange(1, 1 << 62), client.rng.randrange(2)
    await client.change_plainly(ApiKeyCreate(USER, "", expires_ms, key=key, secret_hash=bytes(32)))
    await client.change_plainly(ApiKeysExpire([key]))


def accepts_any(revoked: list[Proof], node: Node) -> bool:
    """Return whether a member accepts one of the revoked tokens."""
    user = node.machine.auth.users.get(USER)
    return user is not None and not all(is_logged_out(user, proof) for proof in revoked)


def forget_dropped(summarize: Any) -> Any:
    """A dropped logout leaves no summary."""
    return lambda logouts: None


DOMAIN = SimulatedDomain(
    log_out,
    lambda record: [],  # The clients check what they read.
    mistakes={"forget dropped logouts": (logouts, "summarize", forget_dropped)},
    clients=1,
    share=0.1,
)
