"""Removes from the view of a grant the other grants that its reader may not read. Pure.

Holders and waiters name other grants: the rest of a lock set, and what a holder waits for.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from coordinator.state.permissions.rules import Requester, Rule, may_read_grant
from coordinator_sdk.protocol.tickets import Awaited

if TYPE_CHECKING:
    from collections.abc import Iterator


def hiding_others(rule: Rule, items: str = "") -> Rule:
    """Extend the rule of a read so that it names no grant that the requester may not read.

    Args:
        rule: The rule of a request for one grant, or for a list of them.
        items: The field of the result that holds the list; empty for one grant.
    """

    def hide(requester: Requester, request: Any, result: Any) -> None:
        if rule.hide is not None:
            rule.hide(requester, request, result)
        if requester.rights.is_root:
            return
        for info in getattr(result, items) if items else (result,):
            for party in _parties(info):
                if getattr(party, "also", None):
                    party.also = readable_locks(requester, request.namespace, party.also)
                if getattr(party, "waits_for", None):
                    party.waits_for = _readable_part(requester, party.waits_for)

    return replace(rule, hide=hide)


def readable_locks(requester: Requester, namespace: str, names: list[str]) -> list[str]:
    """Return the locks of a set that a requester may read."""
    return [name for name in names if may_read_grant(requester, "locks", namespace, name)]


def _parties(info: Any) -> Iterator[Any]:
    for field in ("holder", "leader"):
        yield getattr(info, field, None)
    for field in ("holders", "queue"):
        yield from getattr(info, field, ())


def _readable_part(requester: Requester, awaited: Awaited) -> Awaited | None:
    kind, namespace = awaited.kind, awaited.namespace
    names = [awaited.name, *awaited.also]
    names = [name for name in names if may_read_grant(requester, kind, namespace, name)]
    return Awaited(kind, namespace, names[0], names[1:]) if names else None
