"""Authorize the calls of etcd's clients, and re-authorize their open streams.

The rules are in `coordinator.state.permissions.core_rules`. The dispatcher authorizes calls that
translate to one of our operations; all other calls, and open streams, are authorized here.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from coordinator.api.admission.quotas import QuotaUse
from coordinator.api.connection import (
    EXPIRY_GRACE_SECONDS,
    EXPIRY_TIMER_MAX_SECONDS,
)
from coordinator.api.login.authentication import now_ms
from coordinator.api.login.authorization import authorize
from coordinator.api.reading import fresh
from coordinator.compat.etcd_v3.calls import CallHandler
from coordinator.compat.etcd_v3.errors import StatusError
from coordinator.net.grpc.codes import Code
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol.cluster import LeaderMove

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.api.login.caller import Caller
    from coordinator.compat.etcd_v3.calls import Call
    from coordinator.node.node import Node
    from coordinator.server.serving import Serving

UNAUTHENTICATED_METHODS: Final = frozenset(
    (
        "/etcdserverpb.Auth/Authenticate",
        "/etcdserverpb.Cluster/MemberList",
        "/etcdserverpb.Maintenance/Status",
        "/grpc.health.v1.Health/Check",
        "/grpc.health.v1.Health/List",
        "/grpc.health.v1.Health/Watch",
    )
)
"""Methods that need no authentication; an invalid token is ignored."""
REFUSED_IN_STREAM: Final = frozenset(("/etcdserverpb.Watch/Watch",))
"""Methods that report an invalid token in a stream message instead of the call's status."""


def require_operator(node: Node, caller: Caller) -> None:
    """Check that the caller is an operator, that is, may transfer leadership.

    Raises:
        CoordinatorError: The caller is not an operator.
    """
    authorize(node, caller, LeaderMove())


async def confirm_operator(node: Node, caller: Caller) -> None:
    """Like `require_operator`, but after applying every acknowledged change of permissions.

    Raises:
        CoordinatorError: The caller is not an operator, or the member can't catch up.
    """
    # A member whose state differs can't catch up, and its hashes are needed for the diagnosis.
    if node.machine.auth.enabled and not node.machine.differs_from:
        await fresh(node)
    require_operator(node, caller)


class AuthorizedCall(CallHandler):
    """An open stream or a waiting call, which ends when its caller loses the permission for it.

    `Reauthorizer` calls `reauthorize` whenever a caller may have lost its access; a timer calls
    it when an API key or an external issuer's token expires. As with etcd, a login token is needed
    only to start a call, because gRPC clients can't send a new one on an open call. Once it has
    expired, the call is authorized by its user's permissions, until its signing key is removed.

    Args:
        serving: Provides the quotas and the reauthorizer.
        call: The call.
        is_counted: Whether the call takes one of its user's stream quota; else the subclass counts.

    Raises:
        Exhausted: The user has too many streams.
    """

    def __init__(self, serving: Serving, call: Call, *, is_counted: bool = True) -> None:
        self.call = call
        self.quota_use = QuotaUse(serving.quotas, serving.quotas.streams, call.caller)
        self._calls = serving.reauthorizer.calls
        self._keys = serving.authenticator.credentials.keys
        self._timer: asyncio.TimerHandle | None = None
        if is_counted:
            self.quota_use.check(call.caller)
            self.quota_use.hold(1)
        self._calls[self] = None
        self._schedule_expiry()

    def authorize_again(self) -> Iterator[None]:
        """Re-check the permissions that the stream needs; yield after each check.

        Raises:
            CoordinatorError: The caller has lost one of them.
        """
        raise NotImplementedError

    def end(self, error: CoordinatorError) -> None:
        """End the stream because the caller's credential is no longer valid."""
        self.call.fail(0, error)

    def cancelled(self) -> None:
        """Unregister the stream, and release its quota and its timer."""
        self._calls.pop(self, None)
        self.quota_use.hold(0)
        if self._timer is not None:
            self._timer.cancel()

    def reauthorize(self) -> Iterator[None]:
        """Identify and authorize the caller again; yield after each check."""
        call = self.call
        if self not in self._calls or call.token_error is not None:
            return  # The call has ended, or its token was refused from the start.
        outlives_token = call.caller.is_login and 0 < call.caller.expires_ms <= now_ms()
        if outlives_token and self._keys.was_removed(call.caller.kid):
            # Every rotation ends this way. etcd's Go client gives up a canceled watch, but after
            # this status it logs in again and resumes.
            message = "the token's signing key was removed; log in again"
            call.fail(0, StatusError(Code.UNAVAILABLE, message))
            return
        try:
            if not outlives_token:
                call.caller = call.identify_again()
                self._schedule_expiry()
        except CoordinatorError as error:
            self.end(error)
            return
        try:
            yield from self.authorize_again()
        except CoordinatorError as error:
            call.fail(0, error)

    def _on_expiry(self) -> None:
        for _ in self.reauthorize():
            pass

    def _schedule_expiry(self) -> None:
        """Set a timer that re-authorizes the stream when its caller's credential expires."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        caller = self.call.caller
        if caller.expires_ms and not caller.is_login:
            left_s = max(0.0, (caller.expires_ms - now_ms()) / 1000) + EXPIRY_GRACE_SECONDS
            loop = asyncio.get_running_loop()
            self._timer = loop.call_later(min(left_s, EXPIRY_TIMER_MAX_SECONDS), self._on_expiry)


def require_unexpired(call: Call) -> None:
    """Check that an open call's credential has not expired, before starting more work on it.

    Raises:
        CoordinatorError: The credential is no longer valid.
    """
    if 0 < call.caller.expires_ms <= now_ms():
        call.caller = call.identify_again()
