"""The Lease service. The leases of Coordinator's own sessions are hidden from it."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from coordinator.api.login.authorization import authorize
from coordinator.compat.etcd_v3.authorization import AuthorizedCall, require_unexpired
from coordinator.compat.etcd_v3.calls import Served
from coordinator.compat.etcd_v3.errors import etcd_error
from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import encoded, varint
from coordinator.state.keyspace.leases import SESSION, TTL_MS_MAX
from coordinator.wire.etcd_texts import TOO_MANY_REQUESTS, TTL_TOO_LARGE
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.kv import (
    LeaseGrant,
    LeaseGrantResult,
    LeaseInfo,
    LeaseKeepAlive,
    LeaseList,
    LeaseListResult,
    LeaseRevoke,
    LeaseTimeToLive,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.net.grpc.classes import Message

TTL_SECONDS_MAX = TTL_MS_MAX // 1000
KEEPALIVES_MAX = 4096
"""Renewals that one stream may have in flight; one more fails the call."""

_ID, _TTL = b"\x10", b"\x18"
"""Protobuf tags of the ID and TTL fields, in the responses to both a grant and a renewal."""


class LeaseService(EtcdService):
    """Serves etcd's Lease calls."""

    NAME = "etcdserverpb.Lease"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        return [
            self.operation("LeaseGrant", self._grant, self._granted),
            self.operation(
                "LeaseRevoke",
                lambda m: LeaseRevoke(max(m.ID, 0)),
                lambda revision, result: self.headers.at(revision),
            ),
            self.operation(
                "LeaseTimeToLive", lambda m: LeaseTimeToLive(m.ID, m.keys), self._time_to_live
            ),
            self.operation("LeaseLeases", lambda m: LeaseList(), self._leases),
            Served(self.method("LeaseKeepAlive"), open_handler=partial(_Renewals, self)),
        ]

    def _grant(self, m: Message) -> LeaseGrant:
        if m.TTL > TTL_SECONDS_MAX:
            raise etcd_error(TTL_TOO_LARGE)
        # A lease must outlive an election: like etcd, raise its TTL to 1.5 election timeouts.
        ttl_s_min = -(-3 * self.node.config.election_timeout // 2000)
        return LeaseGrant(max(m.TTL, ttl_s_min) * 1000, m.ID)

    def _granted(self, revision: int, result: LeaseGrantResult) -> bytes:
        ttl_s = result.ttl_ms // 1000
        return self.headers.now() + _ID + varint(result.lease) + _TTL + varint(ttl_s)

    def _time_to_live(self, revision: int, lease: LeaseInfo) -> bytes:
        answer = self.method("LeaseTimeToLive").response(ID=lease.lease, TTL=-1)
        if lease.remaining_ms >= 0:
            answer.TTL, answer.grantedTTL = lease.remaining_ms // 1000, lease.ttl_ms // 1000
            answer.keys.extend(lease.keys)
        return self.headers.at(revision) + encoded(answer)

    def _leases(self, revision: int, result: LeaseListResult) -> bytes:
        answer = self.method("LeaseLeases").response()
        for lease in result.leases:
            if lease.remaining_ms >= 0:
                answer.leases.add(ID=lease.lease)
        return self.headers.at(revision) + encoded(answer)


class _Renewals(AuthorizedCall):
    """A stream of lease renewals."""

    def __init__(self, leases: LeaseService, call: Call) -> None:
        super().__init__(leases.shared.serving, call)
        self._leases = leases
        self._in_flight = 0
        self._is_half_closed = False

    def received(self, message: Message) -> None:
        """Renew a lease; one that does not exist has a TTL of 0."""
        if self._in_flight >= KEEPALIVES_MAX:
            raise etcd_error(TOO_MANY_REQUESTS)
        leases, lease = self._leases, message.ID
        if not self.call.caller.is_login:
            require_unexpired(self.call)
        authorize(leases.node, self.call.caller, LeaseKeepAlive([lease]))
        # The response gets the header from before the renewal.
        header = leases.headers.now()
        record = leases.node.keyspace.leases.get(lease)
        self._in_flight += 1
        if lease <= 0 or (record is not None and record.kind == SESSION):
            self._renewed(header, lease, [0])
        else:
            leases.node.keepalive([lease], partial(self._renewed, header, lease))

    def _renewed(self, header: bytes, lease: int, ttls_ms: list[int] | CoordinatorError) -> None:
        self._in_flight -= 1
        if isinstance(ttls_ms, CoordinatorError):
            self.call.fail(0, ttls_ms)
            return
        payload = header + _ID + varint(lease)
        if ttls_ms[0] > 0:
            payload += _TTL + varint(ttls_ms[0] // 1000)
        self.call.send(payload)
        if self._is_half_closed and not self._in_flight:
            self.call.finish()

    def half_closed(self) -> None:
        """End the stream once every renewal is answered."""
        self._is_half_closed = True
        if not self._in_flight:
            self.call.finish()

    def authorize_again(self) -> Iterator[None]:
        """Check that the caller may renew leases at all."""
        authorize(self._leases.node, self.call.caller, LeaseKeepAlive([]))
        yield
