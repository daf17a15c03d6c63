"""Run v2 changes: provide a lease for the TTL, and repeat a plan until its conditions hold."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.authentication import now_ms
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import fresh
from coordinator.compat.etcd_v2.forms import Form, check_path
from coordinator.compat.etcd_v2.nodes import Result, TreeNode, end_of, key_of, node_of
from coordinator.compat.etcd_v2.plans import DELETED_MAX, Plan, last_in_order
from coordinator.compat.etcd_v2.responses import V2Error
from coordinator.state.keyspace.leases import PLAIN
from coordinator.state.keyspace.records import USER
from coordinator.state.machine.entry import LEASE_TTL_MS_MIN
from coordinator_sdk.errors import (
    CoordinatorError,
    Exhausted,
    LeaseNotFound,
    NotApplied,
    PermissionDenied,
    Unavailable,
)
from coordinator_sdk.protocol.kv import (
    Delete,
    KeyValue,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseRevoke,
    Range,
    Txn,
)

if TYPE_CHECKING:
    from coordinator.api.login.caller import Caller
    from coordinator.server.serving import Serving

CONFLICT_SECONDS: Final = 10.0
"""How long a change is retried while other changes invalidate its plan."""
REVOKE_SECONDS: Final = 0.5
"""How long a deletion keeps revoking its nodes' leases; the rest expire by themselves."""
REVOKED_AT_ONCE: Final = 100
Outcome = tuple[int, Result]


class Writer:
    """Runs the v2 changes of one member."""

    def __init__(self, serving: Serving) -> None:
        self._member = serving.node
        self._call = serving.dispatcher.call
        self._pending_numbers: dict[str, int] = {}
        """The highest number of an in-order key that is being created, by directory."""

    async def change(self, form: Form, caller: Caller) -> Outcome:
        """Apply a PUT, POST or DELETE; return its revision and its result.

        Raises:
            V2Error: The state does not allow the change.
            CoordinatorError: The cluster has refused it, or its outcome is unknown.
        """
        member, deadline = self._member, time.monotonic() + CONFLICT_SECONDS
        # A plan on a stale state fails its conditions, so most writes need no read index.
        is_fresh = member.machine.auth.enabled or form.ttl is not None
        for attempt in itertools.count():
            if is_fresh:
                await fresh(member)
                key = key_of(form.path)
                authorize(member, caller, Delete(key, end_of(key), prev_kv=True))
            try:
                if form.method == "DELETE":
                    outcome = await self._delete(form, caller)
                elif form.ttl is None:
                    outcome = await self._write(form, caller, attempt, 0)
                else:
                    outcome = await self._write_with_ttl(form, caller, attempt, form.ttl)
                if outcome is not None:
                    return outcome
            except V2Error:
                if is_fresh:
                    raise
            if attempt and time.monotonic() > deadline:
                break
            is_fresh = True
        raise Unavailable("other clients keep changing this node or its contents; try again")

    async def _delete(self, form: Form, caller: Caller) -> Outcome | None:
        plan = Plan(self._member.keyspace, form, form.path)
        txn, key = plan.deletion(leaves_note=True), key_of(form.path)
        contents = self._member.keyspace.published(USER).first(key, end_of(key), DELETED_MAX + 1)
        try:
            result = await self._commit(plan, txn, caller)
        except Exhausted:  # A full quota refuses the note, but must not prevent its own remedy.
            plan = Plan(self._member.keyspace, form, form.path)
            result = await self._commit(plan, plan.deletion(leaves_note=False), caller)
        if result is None:
            return None
        assert plan.old is not None
        await self._discard_all([record for record in contents if record.lease], caller)
        return result.revision, plan.old.removal(plan.action, result.revision)

    async def _write_with_ttl(
        self, form: Form, caller: Caller, attempt: int, ttl_s: int
    ) -> Outcome | None:
        """Renew the node's lease if it has this TTL, or else grant one; then write the node."""
        keyspace, ttl_ms = self._member.keyspace, max(ttl_s * 1000, LEASE_TTL_MS_MIN)
        old = None if form.method == "POST" else Plan(keyspace, form, form.path).old
        held = None if old is None else keyspace.leases.get(old.stored.lease, PLAIN)
        if held is not None and (held.ttl_ms, held.owner.name) == (ttl_ms, caller.actor):
            _, renewed = await self._call(LeaseKeepAlive([held.id]), caller)
            if renewed.ttls_ms[0]:
                return await self._write(form, caller, attempt, held.id, is_renewed=True)
        _, granted = await self._call(LeaseGrant(ttl_ms), caller)
        try:
            outcome = await self._write(form, caller, attempt, granted.lease)
        except (V2Error, NotApplied):  # After any other error, the write may still be applied.
            await self._discard(granted.lease, caller)
            raise
        if outcome is None:
            await self._discard(granted.lease, caller)
        return outcome

    async def _write(
        self, form: Form, caller: Caller, attempt: int, lease: int, *, is_renewed: bool = False
    ) -> Outcome | None:
        keyspace, path, number = self._member.keyspace, form.path, 0
        if form.method == "POST":
            pending = self._pending_numbers.get(path, 0)
            # Growing steps let a follower overtake the names that the leader chooses meanwhile.
            step = 1 << min(2 * attempt, 20)
            number = max(keyspace.revision, last_in_order(keyspace, path), pending) + step
            path = f"{path}/{number:020}"
            check_path(path)
        plan = Plan(keyspace, form, path)
        if is_renewed and (plan.old is None or plan.old.stored.lease != lease):
            return None
        txn, stored = plan.writing(lease, now_ms())
        if number:
            self._pending_numbers[form.path] = number
        try:
            result = await self._commit(plan, txn, caller)
        finally:
            if self._pending_numbers.get(form.path) == number:
                del self._pending_numbers[form.path]
        if result is None:
            return None
        revision, is_dir = result.revision, stored.node == "dir"
        record = KeyValue(b"", mod_revision=revision)
        new = TreeNode(path, record, stored, is_dir, stored.created or revision, revision)
        previous = result.responses[0].prev_kv
        old = node_of(previous) if previous is not None and previous.lease else None
        if old is not None and old.stored.lease != lease:
            await self._discard(old.stored.lease, caller)
        return revision, new.writing(plan.action, previous)

    async def _commit(self, plan: Plan, txn: Txn, caller: Caller) -> Any:
        """Return the result of a plan's transaction; None if the plan was outdated."""
        # A user needs no permission on the directory above its own.
        if not caller.actor or self._may_read(caller, plan.parent):
            txn.compare += plan.parent_conditions()
        try:
            _, result = await self._call(txn, caller)
        except LeaseNotFound:
            return None
        return result if result.succeeded else None

    def _may_read(self, caller: Caller, node: TreeNode) -> bool:
        try:
            authorize(self._member, caller, Range(node.record.key))
        except PermissionDenied:
            return False
        return True

    async def _discard_all(self, deleted: list[KeyValue], caller: Caller) -> None:
        """Revoke the leases of deleted nodes, which would count towards the limits on leases."""
        deadline = time.monotonic() + REVOKE_SECONDS
        for at in range(0, len(deleted), REVOKED_AT_ONCE):
            nodes = filter(None, map(node_of, deleted[at : at + REVOKED_AT_ONCE]))
            await asyncio.gather(*(self._discard(node.stored.lease, caller) for node in nodes))
            if time.monotonic() > deadline:
                return

    async def _discard(self, lease: int, caller: Caller) -> None:
        """Revoke a lease that no node needs; if that fails, the lease expires by itself."""
        held = self._member.keyspace.leases.get(lease, PLAIN)
        if held is not None and not held.key_count:
            with contextlib.suppress(CoordinatorError):
                await self._call(LeaseRevoke(lease), caller)
