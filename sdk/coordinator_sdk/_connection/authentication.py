"""Authenticate the client: first on every new connection, and again on one that stands.

On a new connection the proof and the greeting share the first frame, so that neither costs a round
trip; nothing else is sent before both are answered.
"""

from __future__ import annotations

import asyncio
import random
import sys
from typing import TYPE_CHECKING, Any

from .._version import __version__
from ..errors import CoordinatorError, Unauthenticated
from ..protocol.codec import MSGPACK
from .calls import BEAT, PendingCall, note_failure
from .clock import now

if TYPE_CHECKING:
    from collections.abc import Callable

    from ..protocol.cluster import HelloResult
    from .conversation import Conversation
    from .endpoints import RetryPolicy
    from .identity import Proof, Prover
    from .websocket import WebSocket

AGENT = "coordinator-sdk/{} Python/{}.{}.{}".format(__version__, *sys.version_info)
ANSWER_SECONDS_MAX = 10.0
"""How long an answer to a proof may take on a connection that stands."""


class Authentication:
    """Uses a `Prover` on the connections of one client.

    Args:
        prover: Knows what to say.
        conversation: The conversation.
        policy: How long to leave the cluster alone after a refusal.
        wake: Sees to it that what is queued is sent.
    """

    def __init__(
        self,
        prover: Prover,
        conversation: Conversation,
        policy: RetryPolicy,
        wake: Callable[[], None],
    ) -> None:
        self._prover = prover
        self._conversation = conversation
        self._policy = policy
        self._wake = wake
        self._task: asyncio.Task[None] | None = None
        self._failure: CoordinatorError | None = None
        self._failures, self._quiet_until = 0, 0.0
        conversation.unproven.is_wanted = prover.is_wanted
        conversation.unproven.advised = prover.advised

    async def introduce(self, socket: WebSocket, proof: Proof | None) -> HelloResult:
        """Exchange proof and greeting on a new connection.

        Raises:
            CoordinatorError: One of the two was refused.
        """
        prover = self._prover
        while True:
            proved = _quiet_future()
            greeting: asyncio.Future[HelloResult] = _quiet_future()
            sent_at, call = now(), None
            if proof is not None:
                call = PendingCall(proof, proof.decode_answer, BEAT, proved)
            floor, batch = self._conversation.hello(greeting, AGENT, sent_at, call)
            socket.send(MSGPACK.encode_requests(floor, batch))
            try:
                if proof is None or await self._proved(proof, proved, sent_at):
                    return await greeting
            finally:
                proved.cancel()
                greeting.cancel()
            proof = await prover.proof(now())

    async def _proved(self, proof: Proof, proved: asyncio.Future[Any], sent_at: float) -> bool:
        """Wait for the answer; returns whether to go on, False to try with another proof."""
        try:
            result = await proved
        except CoordinatorError as error:
            if error.retryable or not self._prover.refused(proof, error):
                raise
            return self._prover.is_anonymous
        self._prover.accepted(proof, result, sent_at)
        self._failures, self._failure = 0, None
        return True

    def next_at(self) -> float | None:
        """When to look again; None for not by itself."""
        return self._prover.next_at() if self._task is None else None

    def prove_if_due(self, at: float) -> None:
        """Prove again if it is time, or if the cluster asked for it."""
        unproven = self._conversation.unproven
        if self._task is not None or not (unproven.is_asked or self._prover.is_due(at)):
            return
        if unproven.is_asked and self._failure is not None and at < self._quiet_until:
            if isinstance(self._failure, Unauthenticated):
                self._conversation.proved(self._failure)
            return
        unproven.is_asked = False
        loop = asyncio.get_running_loop()
        self._task = loop.create_task(self._prove_again(), name="coordinator-proof")

    async def _prove_again(self) -> None:
        prover, failure = self._prover, None
        try:
            proof = await prover.proof(now(), is_renewal=True)
            if proof is not None:
                proved = _quiet_future()
                sent_at, decode = now(), proof.decode_answer
                self._conversation.submit(
                    PendingCall(proof, decode, BEAT, proved, None, ANSWER_SECONDS_MAX)
                )
                self._wake()
                await self._proved(proof, proved, sent_at)
        except CoordinatorError as error:
            failure = error
        self._task = None
        if failure is not None:
            self._failures += 1
            self._failure = failure
            self._quiet_until = now() + self._policy.pause(self._failures, random.random)
            prover.postpone(self._quiet_until, failure)
        if self._conversation.greeted:
            if failure is None or isinstance(failure, Unauthenticated):
                self._conversation.proved(failure)
            else:  # It may go better later: what waits goes on waiting.
                self._conversation.unproven.is_asked = bool(self._conversation.unproven.calls)
        self._wake()

    def stop(self) -> None:
        """Leave off."""
        if self._task is not None:
            self._task.cancel()


def _quiet_future() -> asyncio.Future[Any]:
    """Return a future whose failure asyncio does not log if nobody awaits it."""
    future = asyncio.get_running_loop().create_future()
    future.add_done_callback(note_failure)
    return future
