"""Authenticate the client: first on every new connection, and again before its token expires.

A *proof* is the request that presents the credential. On a new connection it shares the first frame
with the greeting, so that it costs no round trip; nothing else is sent until both are answered.

A failed renewal is retried until the token expires. Calls that are rejected during a renewal wait
for the new token.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any

from .._version import __version__
from ..errors import ConnectFailed, ConnectionLost, CoordinatorError, Unauthenticated
from ..protocol.auth import Login
from ..protocol.codec import MSGPACK
from .calls import note_failure, single_attempt
from .clock import now
from .process import generator
from .protocol_state import NEVER

if TYPE_CHECKING:
    from ..protocol.cluster import HelloResult
    from .connect_timeouts import ConnectTimeouts
    from .connection import ClusterConnection
    from .identity import Proof
    from .websocket import WebSocket

AGENT = "coordinator-sdk/{} Python/{}.{}.{}".format(__version__, *sys.version_info)
ANSWER_SECONDS_MAX = 10.0
"""Timeout of a proof on an established connection."""


class Authentication:
    """Sends the proofs of a client's `CredentialProvider` on each of its sockets."""

    def __init__(self, connection: ClusterConnection) -> None:
        self._connection = connection
        self._credentials = credentials = connection.credentials
        self._protocol_state = protocol_state = connection.protocol_state
        self._task: asyncio.Task[None] | None = None
        self._failure: CoordinatorError | None = None
        self._failures = 0
        self._retry_at = 0.0
        protocol_state.reauth.is_wanted = credentials.is_wanted
        protocol_state.reauth.advised = credentials.advised
        protocol_state.reauth.rotation_pause = credentials.rotation_pause

    async def introduce(
        self, socket: WebSocket, proof: Proof | None, timeouts: ConnectTimeouts
    ) -> HelloResult:
        """Send the proof and the greeting on a new connection; return the greeting's answer.

        Raises:
            CoordinatorError: One of the two was refused, or the connection broke.
        """
        credentials = self._credentials
        while True:
            answer = _quiet_future()
            greeting: asyncio.Future[HelloResult] = _quiet_future()
            sent_at = now()
            call = None if proof is None else single_attempt(proof, answer, NEVER)
            floor, batch = self._protocol_state.hello(greeting, AGENT, sent_at, call)
            socket.send(MSGPACK.encode_requests(floor, batch))
            # Other attempts share the protocol state, so this one ends only its own calls.
            end_calls = partial(self._end_calls, [id for id, _ in batch])
            socket.lost.add_done_callback(end_calls)
            try:
                if isinstance(proof, Login) and socket.pong is not None:
                    # A login on a dead socket must not suspend the other attempts.
                    await asyncio.wait([socket.pong, answer], return_when=asyncio.FIRST_COMPLETED)
                with timeouts.login() if isinstance(proof, Login) else nullcontext():
                    is_done = proof is None or await self._await_proof(proof, answer, sent_at)
                if is_done:
                    return await greeting
            finally:
                answer.cancel()
                greeting.cancel()
                socket.lost.remove_done_callback(end_calls)
                end_calls(socket.lost)
            proof = await credentials.proof(now())

    def _end_calls(self, ids: list[int], lost: asyncio.Future[Exception]) -> None:
        reason = lost.result() if lost.done() else "the connection attempt was aborted"
        for id in ids:
            self._protocol_state.refuse(id, ConnectionLost(f"the connection broke: {reason}"))

    async def _await_proof(self, proof: Proof, answer: asyncio.Future[Any], sent_at: float) -> bool:
        """Wait for the answer to a proof; return False if another proof should be tried."""
        try:
            result = await answer
        except CoordinatorError as error:
            if error.retryable or not self._credentials.refused(proof, error):
                raise
            return self._credentials.is_anonymous
        self._credentials.accepted(proof, result, sent_at)
        self._failures = 0
        self._failure = None
        return True

    def next_at(self) -> float | None:
        """Return when the next proof is due; None if none is scheduled."""
        return self._credentials.next_at() if self._task is None else None

    def prove_if_due(self, at: float) -> None:
        """Authenticate again if the token is due for renewal, or the cluster asked for it."""
        reauth = self._protocol_state.reauth
        if self._task is not None or not (reauth.is_requested or self._credentials.is_due(at)):
            return
        is_backing_off = self._failure is not None and at < self._retry_at
        if reauth.is_requested and is_backing_off and not self._credentials.has_file_changed():
            if isinstance(self._failure, Unauthenticated):
                self._protocol_state.proved(self._failure)
            return
        reauth.is_requested = False
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._reauthenticate(), name="coordinator-proof")

    async def _reauthenticate(self) -> None:
        credentials = self._credentials
        failure = None
        try:
            while (proof := await credentials.proof(now(), is_renewal=True)) is not None:
                answer = _quiet_future()
                sent_at = now()
                self._protocol_state.submit(single_attempt(proof, answer, ANSWER_SECONDS_MAX))
                self._connection.wake()
                is_done = await self._await_proof(proof, answer, sent_at)
                if is_done or not isinstance(proof, Login):
                    break  # Otherwise the password was replaced meanwhile.
        except CoordinatorError as error:
            failure = error
        except Exception as crash:
            self._connection.on_crash(crash)
        self._task = None
        if failure is not None:
            self._failures += 1
            self._failure = failure
            self._retry_at = now() + self._connection.policy.pause(self._failures, generator.random)
            credentials.postpone(self._retry_at, failure)
        if self._protocol_state.greeted:
            if failure is None or isinstance(failure, Unauthenticated):
                self._protocol_state.proved(failure)
            else:  # The failure may be temporary, so the held calls keep waiting.
                self._protocol_state.reauth.is_requested = bool(self._protocol_state.reauth.calls)
        if isinstance(failure, ConnectFailed):
            self._end_denied_streams()
        self._connection.wake()

    def _end_denied_streams(self) -> None:
        """End the streams of a revoked token, because the token function offers no other."""
        for call in self._protocol_state.reauth.calls:
            if call.denial is not None:
                self._protocol_state.refuse(call.id, call.denial)

    def stop(self) -> None:
        """Cancel a proof in progress."""
        if self._task is not None:
            self._task.cancel()


def _quiet_future() -> asyncio.Future[Any]:
    """Return a future whose failure asyncio does not log if nobody awaits it."""
    future = asyncio.get_running_loop().create_future()
    future.add_done_callback(note_failure)
    return future
