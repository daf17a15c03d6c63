"""Fencing: a guarded write is applied only while its grant is held. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.state.grants.grant_records import (
    holder_key,
    is_held_by,
    is_shared_marker,
    permit_key,
)
from coordinator.wire import features
from coordinator_sdk.errors import GuardFailed

if TYPE_CHECKING:
    from coordinator.state.domain import DomainTxn
    from coordinator_sdk.protocol.kv import Guard


def check_fencing_token(txn: DomainTxn, guard: Guard) -> None:
    """Reject a guarded write unless the guard's grant is still held.

    Raises:
        GuardFailed: The token is not the live one, or belongs to another session or owner.
    """
    held = txn.get(holder_key(guard.kind, guard.namespace, guard.name))
    if (held is None or is_shared_marker(held)) and 0 < guard.session < 1 << 63:
        # Each holder of a shared grant has its own record. Only such session ids fit in a key.
        held = txn.get(permit_key(guard.kind, guard)) or held
    # A shared lock's marker has session 0; a guard with session 0 must not match it.
    has_no_session = txn.format >= features.SHARED_LOCKS and not guard.session
    if has_no_session or not is_held_by(held, guard):
        raise GuardFailed(
            f"the fencing token {guard.token} of {guard.kind}/{guard.namespace}/{guard.name} "
            "is not the live one; nothing was written",
            name=guard.name,
            token=guard.token,
            live_token=held.create_revision if held else 0,
        )
