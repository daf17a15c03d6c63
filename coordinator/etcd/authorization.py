"""Authorize the calls of etcd's clients, and re-authorize their open streams.

The rules are those of `coordinator.access.core_rules`. The dispatcher authorizes what stands for
one of our operations; the rest, and open streams, are authorized here.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.auth.authentication import now_ms
from coordinator.api.auth.authorization import authorize
from coordinator.api.auth.reauthorization import CONNECTION_STREAMS, EXPIRY_GRACE_SECONDS
from coordinator.api.connection import EXPIRY_LOOK_SECONDS
from coordinator.api.limits.quotas import QuotaUse
from coordinator.etcd.calls import CallHandler
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.cluster import LeaderMove

if TYPE_CHECKING:
    from coordinator.api.auth.caller import Caller
    from coordinator.api.serving import Serving
    from coordinator.etcd.calls import Call
    from coordinator.node.node import Node

OPEN: Final = frozenset(
    (
        "/etcdserverpb.Auth/Authenticate",
        "/etcdserverpb.Cluster/MemberList",
        "/etcdserverpb.Maintenance/Status",
        "/grpc.health.v1.Health/Check",
        "/grpc.health.v1.Health/List",
        "/grpc.health.v1.Health/Watch",
    )
)
"""Calls without authentication; a token that comes with them is ignored."""
REFUSED_IN_STREAM: Final = frozenset(("/etcdserverpb.Watch/Watch",))
"""Calls that report a wrong token in a message of their stream, and not in their status."""


def require_operator(node: Node, caller: Caller) -> None:
    """Check that a caller is an operator, which is who may transfer leadership.

    Raises:
        CoordinatorError: The caller is none.
    """
    authorize(node, caller, LeaderMove())


class AuthorizedCall(CallHandler):
    """An open stream or a waiting call, which ends when its caller loses the permission for it.

    `Reauthorizer` calls `reauthorize` after a change of users or roles and after a logout; a timer
    does it when an API key or the token of an outside issuer expires. The token of a login is
    needed only to begin a call, as with etcd: gRPC clients can't send a new one on an open call.
    After it has expired, an open call is authorized by the permissions of its user.

    Args:
        serving: Has the quotas and the reauthorizer.
        call: The call.
        is_counted: Whether it counts as one stream of its user; if not, the service counts.

    Raises:
        Exhausted: Its user has too many streams.
    """

    def __init__(self, serving: Serving, call: Call, *, is_counted: bool = True) -> None:
        self.call = call
        self.quota_use = QuotaUse(serving.quotas, serving.quotas.streams, call.caller)
        self._calls = serving.reauthorizer.calls
        self._timer: asyncio.TimerHandle | None = None
        if is_counted:
            self.quota_use.check(call.caller)
            self.quota_use.hold(1)
        self._calls[self] = None
        self._schedule_expiry()

    def authorize_again(self) -> int:
        """Check what the stream is about; returns how many checks that took.

        Raises:
            CoordinatorError: The caller has no permission for it any more.
        """
        raise NotImplementedError

    def end(self, error: CoordinatorError) -> None:
        """End the stream, as the caller's credential is not valid any more."""
        self.call.fail(0, error)

    def cancelled(self) -> None:
        """Release everything, as the stream has ended."""
        self._calls.pop(self, None)
        self.quota_use.hold(0)
        if self._timer is not None:
            self._timer.cancel()

    def reauthorize(self) -> int:
        """Identify the caller again, and end what it may not have any more."""
        call = self.call
        if self not in self._calls or call.token_error is not None:
            return 0  # It has ended, or has nothing to lose, as its token was refused at once.
        work = 0
        try:
            if not (call.caller.is_login and 0 < call.caller.expires_ms <= now_ms()):
                work = CONNECTION_STREAMS
                call.caller = call.identify_again()
                self._schedule_expiry()
        except CoordinatorError as error:
            self.end(error)
            return work
        try:
            return work + self.authorize_again()
        except CoordinatorError as error:
            call.fail(0, error)
            return work + 1

    def _schedule_expiry(self) -> None:
        """Set a timer that re-authorizes the stream when its caller's credential expires."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        caller = self.call.caller
        if caller.expires_ms and not caller.is_login:
            left_s = max(0.0, (caller.expires_ms - now_ms()) / 1000) + EXPIRY_GRACE_SECONDS
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(min(left_s, EXPIRY_LOOK_SECONDS), self.reauthorize)


def require_unexpired(call: Call) -> None:
    """Check that the credential of an open call has not expired, before more begins on it.

    Raises:
        CoordinatorError: The credential is not valid any more.
    """
    if 0 < call.caller.expires_ms <= now_ms():
        call.caller = call.identify_again()
