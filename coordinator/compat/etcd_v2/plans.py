"""Turn a v2 change into one transaction, whose conditions cover the state that it was planned on.

A directory's TTL also applies to its contents. Each key is therefore attached to the lease that
ends first among its own and its ancestors', so that a directory expires in one revision.
"""

from __future__ import annotations

import math
import shlex
from typing import TYPE_CHECKING, Final

from msgspec.json import encode
from msgspec.structs import replace

from coordinator.compat.etcd_v2.nodes import (
    ROOT,
    Stored,
    TreeNode,
    end_of,
    key_of,
    key_prefix,
    note_key,
)
from coordinator.compat.etcd_v2.responses import Problem, V2Error
from coordinator.compat.etcd_v2.tree import descend, walk
from coordinator.state.keyspace.records import USER
from coordinator_sdk.protocol.kv import (
    Compare,
    CompareResult,
    CompareTarget,
    Delete,
    Op,
    Put,
    Txn,
    prefix_end,
)

if TYPE_CHECKING:
    from coordinator.compat.etcd_v2.forms import Form
    from coordinator.state.keyspace.keyspace import Keyspace

UPDATED_MAX: Final = 1000
"""The most nodes in a directory whose TTL is updated."""
DELETED_MAX: Final = 10_000
"""The most nodes in a directory that is deleted; all other writes wait for the deletion."""
ORDER: Final = "order"
"""The note with the name of a directory's last in-order key."""
_GROUP: Final = 32
"""Operations are nested in groups, because ``--max-txn-ops`` limits the length of each level."""
_MOD, _VALUE = int(CompareTarget.MOD), int(CompareTarget.VALUE)
_EQUAL, _LESS = int(CompareResult.EQUAL), int(CompareResult.LESS)
_GREATER = int(CompareResult.GREATER)


class Plan:
    """A change that the applied state allows; use it before that state changes.

    Attributes:
        action: The name of the change in responses and events.
        old: The node that is changed; None if it is new.
        parent: The nearest ancestor that exists.

    Raises:
        V2Error: The state does not allow the change.
    """

    def __init__(self, keyspace: Keyspace, form: Form, path: str) -> None:
        self._keyspace, self._form, self._path = keyspace, form, path
        self._key = key_of(path)
        self.action = _action_of(form)
        if not path and self.action == "compareAndDelete":
            raise V2Error(Problem.NOT_A_FILE, "")
        if not path:
            raise V2Error(Problem.ROOT, "/")
        self._ancestors, self._missing = descend(keyspace, path)
        self.old = None if self._missing else self._ancestors.pop()
        self.parent = self._ancestors[-1]
        if self.old is not None:
            self._check(self.old)
        elif self.action != "create" and (self.action != "set" or form.refresh):
            raise V2Error(Problem.NOT_FOUND, self._missing[0])

    def _check(self, old: TreeNode) -> None:
        form = self._form
        if self.action == "create":
            raise V2Error(Problem.EXISTS, old.path)
        if old.is_dir:
            is_updated = self.action == "update" and not form.value
            is_deleted = self.action == "delete" and (form.dir or form.recursive)
            if not (is_updated or is_deleted):
                raise V2Error(Problem.NOT_A_FILE, old.path)
            if is_deleted and not form.recursive and not self._is_empty(old):
                raise V2Error(Problem.NOT_EMPTY, old.path)
        elif form.compares:
            pairs = (form.prev_value, old.stored.value), (form.prev_index, old.modified)
            failed = [f"[{given} != {has}]" for given, has in pairs if given and given != has]
            if failed:
                raise V2Error(Problem.COMPARE_FAILED, " ".join(failed))

    def _is_empty(self, directory: TreeNode) -> bool:
        """Very many foreign keys count as contents, because skipping them would take long."""
        children = walk(self._keyspace.published(USER), directory, recursive=False, hidden=True)
        return not any(child or count > UPDATED_MAX for count, child in enumerate(children))

    def parent_conditions(self) -> list[Compare]:
        """Require that the nearest ancestor still exists, and has the same lease."""
        return [] if self.parent is ROOT else [self._unchanged(self.parent.record.key)]

    def deletion(self, *, leaves_note: bool) -> Txn:
        """Return the transaction that deletes the node.

        A deletion has no value that could tell waits its action. Unless that is obvious, the
        transaction writes a note and deletes it again, so that it exists only in the history.
        """
        assert self.old is not None
        if self._keyspace.published(USER).count(self._key + b"\0", end_of(self._key)) > DELETED_MAX:
            raise V2Error(
                Problem.BAD_FIELD,
                f"key: a deleted directory can have at most {DELETED_MAX} nodes; delete it in "
                f"parts, or run `coordctl del --prefix {shlex.quote(self._key.decode())}`",
            )
        conditions = [self._unchanged(self._key)]
        if self.old.is_dir and not self._form.recursive:
            conditions.append(self._contents_unchanged())
        steps: list[Op] = []
        if leaves_note and (self.old.record.lease or self.action != "delete"):
            steps.append(Txn([], [Put(note_key(self._path, self.action))]))
        return Txn(conditions, [*steps, Txn([], [Delete(self._key, end_of(self._key))])])

    def writing(self, lease: int, now_ms: int) -> tuple[Txn, Stored]:
        """Return the transaction that writes the node with its first put, and the value."""
        form, old, inherited = self._form, self.old, self.parent.record.lease
        stored = Stored("dir" if form.dir else "key", 0, form.value)
        if form.ttl is not None:
            stored.expires_ms, stored.lease = now_ms + form.ttl * 1000, lease
        if lease or (old is not None and old.stored.lease):
            stored.written_ms = now_ms
        stored.action = "" if form.refresh and old is not None else self.action
        if old is not None:
            stored.replaces = True
            if self.action != "set":
                stored.node, stored.created = old.stored.node, old.created
            if form.refresh:
                stored.value = old.stored.value
        if stored.node == "dir":
            # As in etcd, an update of a directory has a new index only in its own event.
            stored.value, stored.modified = "", stored.created
        ends_ms = math.inf
        if inherited:
            ends_ms = min(each.stored.expires_ms or math.inf for each in self._ancestors)
        expiry = _earlier((ends_ms, inherited), stored)
        txn = Txn(self._conditions(lease), [Put(self._key, encode(stored), expiry[1], True)])
        for key in map(key_of, self._missing[:-1]):
            txn.compare.append(self._unchanged(key))
            txn.success.append(Put(key, encode(ROOT.stored), inherited))
        if form.method == "POST":
            self._keep_order(txn)
        if old is not None and old.is_dir:
            self._move_contents(txn, old, expiry)
        return txn, stored

    def _conditions(self, lease: int) -> list[Compare]:
        """Require no more of the node than necessary, so that plain writes do not conflict."""
        form, old, key = self._form, self.old, self._key
        if old is None or old.is_dir or form.compares or form.refresh:
            return [self._unchanged(key)]
        start = key_prefix(old.created if self.action == "update" else None)
        if not old.record.value.startswith(start):
            return [self._unchanged(key)]
        conditions = [Compare(_VALUE, _GREATER, key, 0, start)]  # A directory's value is less.
        if self.action == "update":
            conditions.append(Compare(_VALUE, _LESS, key, 0, prefix_end(start)))
        if lease and lease == old.stored.lease:  # Whoever replaces that lease revokes it.
            if lease != old.record.lease:
                return [self._unchanged(key)]
            conditions.append(Compare(int(CompareTarget.LEASE), _EQUAL, key, lease))
        return conditions

    def _keep_order(self, txn: Txn) -> None:
        """Require that the new name is greater than all earlier ones, even deleted ones."""
        directory, _, name = self._path.rpartition("/")
        key = note_key(directory, ORDER)
        if last_in_order(self._keyspace, directory):
            txn.compare.append(Compare(_VALUE, _LESS, key, 0, name.encode()))
        else:
            txn.compare.append(self._unchanged(key))
        txn.success.append(Put(key, name.encode(), self.parent.record.lease))

    def _move_contents(self, txn: Txn, top: TreeNode, expiry: tuple[float, int]) -> None:
        """Attach the contents of a directory to the leases that its new TTL calls for."""
        if expiry[1] != top.record.lease:
            txn.compare.append(self._contents_unchanged())
        expiries = {top.path: expiry}
        moves: list[Op] = []
        contents = walk(self._keyspace.published(USER), top, recursive=True, hidden=True)
        for count, pair in enumerate(contents, 1):
            if count > UPDATED_MAX:
                rule = f"ttl: can be updated only on a directory with at most {UPDATED_MAX} nodes"
                raise V2Error(Problem.BAD_FIELD, rule)
            if pair is None:
                continue
            parent, child = pair
            expiries[child.path] = _earlier(expiries[parent.path], child.stored)
            lease = expiries[child.path][1]
            if lease != child.record.lease:
                kept = replace(child.stored, created=child.created, modified=child.modified)
                kept.action = ""
                moves.append(self._move(child.record.key, encode(kept), lease))
        for path, (_, lease) in expiries.items():
            note = self._keyspace.get(USER, note_key(path, ORDER))
            if note is not None and note.lease != lease:
                moves.append(self._move(note.key, note.value, lease))
        txn.success += [Txn([], moves[at : at + _GROUP]) for at in range(0, len(moves), _GROUP)]

    def _move(self, key: bytes, value: bytes, lease: int) -> Txn:
        has_expired = lease and lease not in self._keyspace.leases
        return Txn([self._unchanged(key)], [Delete(key) if has_expired else Put(key, value, lease)])

    def _unchanged(self, key: bytes) -> Compare:
        record = self._keyspace.get(USER, key)
        return Compare(_MOD, _EQUAL, key, 0 if record is None else record.mod_revision)

    def _contents_unchanged(self) -> Compare:
        return Compare(_MOD, _LESS, self._key, self._keyspace.revision + 1, b"", end_of(self._key))


def last_in_order(keyspace: Keyspace, directory: str) -> int:
    """Return the number of a directory's last in-order key; 0 if it has had none."""
    note = keyspace.get(USER, note_key(directory, ORDER))
    text = b"" if note is None else note.value
    return int(text) if len(text) == 20 and text.isdigit() and text.startswith(b"0") else 0


def _earlier(inherited: tuple[float, int], stored: Stored) -> tuple[float, int]:
    """Return when a node expires and by which lease, given the same of its parent."""
    return (stored.expires_ms, stored.lease) if 0 < stored.expires_ms < inherited[0] else inherited


def _action_of(form: Form) -> str:
    if form.method == "DELETE":
        return "compareAndDelete" if form.compares else "delete"
    if form.method == "POST" or form.prev_exist is False:
        return "create"
    if form.compares:
        return "compareAndSwap"
    return "update" if form.prev_exist else "set"
