"""Clients that add and delete role rules, and check that every member follows them."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from coordinator.state.permissions.rights import caller_roles, rights_of_user
from coordinator.state.permissions.role_rules import token_scope
from coordinator.wire.command import TokenRevoke
from coordinator_sdk.protocol.auth import (
    DomainPermission,
    RoleAdd,
    RoleGrant,
    RoleRuleAdd,
    RoleRuleDelete,
)
from tests.simulation.client import Client, Refused
from tests.simulation.domains import SimulatedDomain

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from tests.simulation.workload import Workload

ROLE, ISSUER = "pods", "kubernetes"
OWN_TOPIC = DomainPermission("topic:read", "default", "users.{user}")


async def change_rules(work: Workload, client: Client) -> None:
    """Add rules, log their users out, and delete most of the rules, until the run ends."""
    with suppress(Refused):
        await client.change(RoleAdd(ROLE))
    rng = client.rng
    is_granted = False
    while not work.is_ending:
        is_granted = is_granted or await client.change_plainly(RoleGrant(ROLE, domain=OWN_TOPIC))
        team = rng.randbytes(8).hex()
        user, changes = f"{ISSUER}:{team}:orders", [RoleRuleAdd, RoleRuleDelete]
        for change in changes[: 1 if rng.random() < 0.2 else 2]:
            if not await client.change_plainly(change(ROLE, ISSUER, f"{team}:*")):
                break
            work.counts["role rules"] += 1
            if await client.read(partial(differs, user, change is RoleRuleAdd)):
                client.record.violate("a member does not follow an acknowledged role rule")
                return
            if is_granted and change is RoleRuleAdd:
                work.counts["user topics"] += 1
                if await client.read(partial(has_wrong_topics, user)):
                    client.record.violate("a member does not give a user exactly its own topic")
                    return
        now_ms = int(client.loop.now * 1000)
        await client.change_plainly(TokenRevoke(user, rng.randbytes(16), now_ms, now_ms + 1, True))
        await work.pause()


def differs(user: str, has_role: bool, node: Node) -> bool:
    """Return whether a member disagrees about whether a user has the role."""
    return (ROLE in caller_roles(node.machine.auth, user, token_scope(b"", ISSUER))) != has_role


def has_wrong_topics(user: str, node: Node) -> bool:
    """Return whether a member denies a user its topic, or allows that of a longer name."""
    rights = rights_of_user(node.machine.auth, user)
    return (
        rights is None
        or not rights.may("topic:read", "default", f"users.{user}")
        or rights.may("topic:read", "default", f"users.{user}2")
    )


DOMAIN = SimulatedDomain(
    change_rules,
    lambda record: [],  # The clients check what they read.
    clients=1,
    share=0.1,
)
