"""The Maintenance service."""

from __future__ import annotations

import asyncio
import os
import re
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from coordinator.api.admission.untrusted import is_kept_from_log
from coordinator.compat.etcd_v3.authorization import confirm_operator, require_operator
from coordinator.compat.etcd_v3.calls import PORTION_BYTES, Served, until_read
from coordinator.compat.etcd_v3.errors import StatusError, etcd_error
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded
from coordinator.net.grpc.codes import Code
from coordinator.operations.alarms import hash_at, raised_alarms, set_alarm
from coordinator.operations.health import ETCD_CLUSTER_VERSION, ETCD_VERSION
from coordinator.operations.maintenance import reclaim_space
from coordinator.storage.large_files import close_unlinked
from coordinator.wire.etcd_texts import NO_DOWNGRADE, NO_LEADER, NOT_LEADER, WRONG_VERSION
from coordinator_sdk.protocol.cluster import LeaderMove

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.net.grpc.classes import Message
    from coordinator.node.node import Node

_GET, _ACTIVATE, _DEACTIVATE = 0, 1, 2
_ALARMS: Final = {"NOSPACE": 1, "CORRUPT": 2}
_CANCEL = 2
"""The DowngradeAction that cancels a downgrade."""
_VERSION = re.compile(r"[0-9]+\.[0-9]+(\.[0-9]+)?([-+][0-9A-Za-z.+-]+)?")
_ALARM_NAMES = {number: name for name, number in _ALARMS.items()}


class MaintenanceService(EtcdService):
    """Serves etcd's Maintenance calls: status, alarms, hashes, backups, leadership transfer."""

    NAME = "etcdserverpb.Maintenance"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            Served(self.method("Status"), self._status),
            Served(self.method("Alarm"), self._alarm),
            Served(self.method("MoveLeader"), self._move_leader, lambda *_: self.headers.now()),
            Served(self.method("Downgrade"), self._downgrade),
            self.task("Defragment", self._defragment),
            self.task("Hash", self._hash),
            self.task("HashKV", self._hash_kv),
            self.server_stream("Snapshot", self._snapshot),
        ]

    def _status(self, call: Call, m: Message) -> None:
        node = self.node
        status = node.status()
        answer = self.method("Status").response()
        answer.version = ETCD_VERSION
        answer.dbSize = _file_bytes(node)
        answer.dbSizeInUse = status.bytes_used
        answer.leader = status.leader
        answer.raftIndex = status.index
        answer.raftTerm = status.term
        answer.raftAppliedIndex = status.applied_index
        answer.isLearner = node.member_id in node.machine.conf_state.learners
        answer.storageVersion = ETCD_CLUSTER_VERSION
        answer.dbSizeQuota = status.bytes_quota
        answer.downgradeInfo.SetInParent()
        if not status.leader:
            answer.errors.append(NO_LEADER)
        for member, alarm in raised_alarms(node):
            answer.errors.append(f"memberID:{member} alarm:{alarm} ")
        call.reply(self.headers.now() + encoded(answer))

    def _alarm(self, call: Call, m: Message) -> None:
        if m.action == _GET:
            # Needs no permission, as with etcd: /health reports the same.

            def reply() -> None:
                self._reply_alarms(call, m, raised_alarms(self.node))

            self.node.read(partial(call.after_read, 0, reply))
            return
        if m.action not in (_ACTIVATE, _DEACTIVATE) or m.alarm not in _ALARM_NAMES:
            self._reply_alarms(call, m, [])
            return
        call.spawn(0, self._set_alarm(call, m))

    async def _set_alarm(self, call: Call, m: Message) -> None:
        if is_kept_from_log(self.node, call.caller):
            await confirm_operator(self.node, call.caller)
        alarm = (m.memberID, _ALARM_NAMES[m.alarm])
        is_listed = m.action == _ACTIVATE or alarm in raised_alarms(self.node)
        await set_alarm(call, *alarm, m.action == _ACTIVATE)
        self._reply_alarms(call, m, [alarm] if is_listed else [])

    def _reply_alarms(self, call: Call, m: Message, alarms: list[tuple[int, str]]) -> None:
        answer = self.method("Alarm").response()
        for member, name in alarms:
            if m.action != _GET or (m.alarm in (0, _ALARMS[name]) and m.memberID in (0, member)):
                answer.alarms.add(memberID=member, alarm=_ALARMS[name])
        call.reply(self.headers.now() + encoded(answer))

    async def _defragment(self, call: Call, m: Message) -> bytes:
        await confirm_operator(self.node, call.caller)
        await reclaim_space(self.node)
        return b""

    async def _hash(self, call: Call, m: Message) -> bytes:
        await confirm_operator(self.node, call.caller)
        answer = self.method("Hash").response(hash=await hash_at(self.node, self.node.revision))
        return self.headers.now() + encoded(answer)

    async def _hash_kv(self, call: Call, m: Message) -> bytes:
        await confirm_operator(self.node, call.caller)
        answer = self.method("HashKV").response()
        answer.hash_revision = max(m.revision, 0) or self.node.revision
        answer.hash = await hash_at(self.node, answer.hash_revision)
        answer.compact_revision = self.node.keyspace.compact_revision
        return self.headers.now() + encoded(answer)

    def _move_leader(self, call: Call, m: Message) -> None:
        require_operator(self.node, call.caller)
        if self.node.status().leader != self.node.member_id:
            raise etcd_error(NOT_LEADER)
        self.operations.table[LeaderMove](call, 0, LeaderMove(m.targetID or -1))

    def _downgrade(self, call: Call, m: Message) -> None:
        """Refuse every target version: no release of etcd can read our data."""
        require_operator(self.node, call.caller)
        if m.action != _CANCEL:
            is_version = _VERSION.fullmatch(m.version) is not None
            raise etcd_error(NO_DOWNGRADE if is_version else WRONG_VERSION)
        answer = self.method("Downgrade").response(version=ETCD_CLUSTER_VERSION)
        call.reply(self.headers.now() + encoded(answer))

    def _snapshot(self, call: Call, m: Message) -> None:
        call.spawn(0, self._send_backup(call))

    async def _send_backup(self, call: Call) -> None:
        """Stream a backup file, which ends with the SHA-256 of its content."""
        status, file = await self.shared.backups.make(call.caller)
        left = status.size_bytes
        try:
            while chunk := await asyncio.to_thread(file.read, PORTION_BYTES):
                left -= len(chunk)
                answer = self.method("Snapshot").response(
                    blob=chunk, remaining_bytes=left, version=ETCD_CLUSTER_VERSION
                )
                await _wait_for_reader(call)
                call.send(encoded(answer))
        finally:
            close_unlinked(file)
        call.finish()


async def _wait_for_reader(call: Call) -> None:
    """Wait until the client has read what was sent; one that only answers pings gets an error."""
    seconds = call.limits.silence_s
    try:
        async with asyncio.timeout(seconds):
            await until_read(call)
    except TimeoutError:
        text = f"the client did not read the backup for {seconds:g} s"
        raise StatusError(Code.DEADLINE_EXCEEDED, text) from None


def _file_bytes(node: Node) -> int:
    """Return the size of the state database on disk."""
    try:
        return os.stat(Path(node.config.data_dir) / "state.db").st_size
    except OSError:
        return 0
