"""Connect and reconnect: try the endpoints in turn until one greets the client.

An attempt that is slow may still succeed, and the member may already have paid for its handshake.
So the client leaves it open, and tries the next endpoint beside it. The open attempts are limited,
so the load on slow members is bounded. docs/adr/0030 has the reasons.

An attempt may continue on a socket that was opened earlier, and has died unnoticed. It counts
toward the limit only once the member has answered a ping on it.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final, TypeGuard

from ..errors import (
    ClientError,
    ClusterMismatch,
    ConnectFailed,
    ConnectionLost,
    CoordinatorError,
    Unavailable,
)
from .clock import now
from .connect_timeouts import ATTEMPT_SECONDS_MAX, ConnectTimeouts
from .failures import TRANSIENT_ERRORS, connect_error
from .process import generator
from .tls import explain_tls_error, handshake_limit

if TYPE_CHECKING:
    from .authentication import Authentication
    from .connection import ClusterConnection
    from .endpoints import Endpoint, Rotation
    from .events import Outage
    from .identity import Proof
    from .websocket import WebSocket

PATIENCE_SECONDS_MIN: Final = 0.5
"""Lower bound when a session that expires soon makes the client try the next endpoint earlier."""
REPLACED_SECONDS: Final = 30.0
"""How long a cluster must be unreachable before another one at a given endpoint replaces it."""

_INSTANT_SECONDS: Final = 0.01
_FAILURES: Final = (OSError, TimeoutError, ValueError, CoordinatorError)


class Connector:
    """Makes the connection attempts of one client.

    Attributes:
        timeouts: The running connect timeouts.
        sockets: The sockets of the attempts that have sent their greeting.
    """

    def __init__(
        self,
        connection: ClusterConnection,
        rotation: Rotation,
        authentication: Authentication,
        outage: Outage,
        connect_timeout: float,
    ) -> None:
        self.timeouts = ConnectTimeouts()
        self.sockets: set[WebSocket] = set()
        self._connection = connection
        self._rotation = rotation
        self._authentication = authentication
        self._outage = outage
        self._connect_timeout = connect_timeout
        self._attempts: dict[asyncio.Task[None], Endpoint] = {}
        self._started_at: dict[Endpoint, float] = {}
        """When the latest attempt at each endpoint began."""
        self._refusals: dict[Endpoint, CoordinatorError] = {}
        """The permanent refusals of this round."""
        self._reached_at = 0.0
        """When a member that may belong to the client's cluster last answered."""

    def backoff(self, rounds: int) -> float:
        """Return the pause after a round; shorter when a session is about to expire."""
        longest = self._connection.renewals.longest_pause(now())
        return self._connection.policy.pause(rounds, generator.random, longest)

    def timeout_error(self) -> ConnectFailed:
        """Return the error for a caller whose connect timeout has passed."""
        last_errors = dict(self._outage.last_errors)
        if self.timeouts.is_logging_in:
            url = self._rotation.current().url
            last_errors[url] = Unavailable("it is still verifying the password")
        return connect_error([endpoint.url for endpoint in self._rotation.given], last_errors)

    async def connect(self, rounds: int) -> WebSocket:
        """Try the endpoints until one greets the client, and return its socket.

        Args:
            rounds: How many rounds count as failed already, for the backoff.
        """
        winner: asyncio.Future[WebSocket] = asyncio.get_running_loop().create_future()
        self._refusals = {}
        self._reached_at = now()
        tried = 0
        try:
            while not winner.done():
                await self.try_endpoint(self._rotation.current(), winner)
                if winner.done():
                    break
                self._rotation.advance()
                if (tried := tried + 1) >= len(self._rotation.all):
                    rounds += 1
                    tried = 0
                    refusal = self._refusal()
                    self._refusals = {}
                    if refusal is not None:
                        await self._connection.on_refused(refusal)
                    await asyncio.wait([winner], timeout=self.backoff(rounds))
        finally:
            self.end_attempts()
        return winner.result()

    async def _retry_balancer(self, winner: asyncio.Future[WebSocket]) -> None:
        """Start an attempt at a given endpoint, because a firewall may hide the learned ones."""
        balancers = self._rotation.possible_balancers()
        if candidates := [endpoint for endpoint in balancers if endpoint not in self._refusals]:
            least_recent = min(candidates, key=lambda one: self._started_at.get(one, 0.0))
            await self._start(least_recent, winner)

    async def _start(
        self, endpoint: Endpoint, winner: asyncio.Future[WebSocket]
    ) -> asyncio.Task[None] | None:
        """Start an attempt within the limit; return the endpoint's latest one, if it has any."""
        for ended in [attempt for attempt in self._attempts if attempt.done()]:
            del self._attempts[ended]
            ended.result()  # Raises an error that no attempt expects.
        if attempts := [one for one, target in self._attempts.items() if target == endpoint]:
            age = now() - self._started_at[endpoint]
            is_recent = age + _INSTANT_SECONDS < self._patience(endpoint)
            in_doubt = sum(one.is_in_doubt for one in self.sockets if one.endpoint == endpoint)
            if is_recent or len(attempts) - in_doubt >= self._rotation.attempts_max(endpoint):
                return attempts[-1]
        try:
            self._connection.tls_contexts.context(endpoint)
            proof = await self._connection.credentials.proof(now())
        except _FAILURES as error:
            if not winner.done():
                self._record_failure(endpoint, error)
            return None
        if winner.done():
            return None
        attempt = asyncio.create_task(self._attempt(endpoint, proof, winner))
        self._attempts[attempt] = endpoint
        self._started_at[endpoint] = now()
        return attempt

    async def try_endpoint(self, endpoint: Endpoint, winner: asyncio.Future[WebSocket]) -> None:
        """Start an attempt within the limit; return once it fails or stalls, or any succeeds."""
        if endpoint not in self._rotation.given:
            await self._retry_balancer(winner)
        attempt = await self._start(endpoint, winner)
        if attempt is None:
            return
        patience = self._patience(endpoint)
        outcomes: list[asyncio.Future[Any]] = [attempt, winner]
        left = patience
        while left > _INSTANT_SECONDS:
            with contextlib.suppress(TimeoutError):
                async with self.timeouts.after(left):
                    await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
            if attempt.done() or winner.done():
                return
            # A member that has answered a step is alive, and another attempt would only add load.
            sockets = [*self.sockets, *self._connection.lines.sockets()]
            steps = [one.stepped_at for one in sockets if one.endpoint == endpoint]
            if (limit := handshake_limit(endpoint, is_standby=False)).locked():
                steps.append(limit.advanced_at)
            left = max(steps, default=float("-inf")) + patience - now()
        self._record_failure(endpoint, _silence(endpoint, patience))

    def _patience(self, endpoint: Endpoint) -> float:
        """Return how long an attempt may stall before the next one starts beside it."""
        attempts = max(len(self._rotation.all), self._rotation.attempts_max(endpoint))
        longest = 2 * self._connection.renewals.longest_pause(now())
        return min(self._share_of_timeout(attempts), max(longest, PATIENCE_SECONDS_MIN))

    def _share_of_timeout(self, attempts: int) -> float:
        """Return one attempt's share of the connect timeout; each gets at least a second."""
        return max(self._connect_timeout / attempts, min(1.0, self._connect_timeout))

    async def _attempt(
        self, endpoint: Endpoint, proof: Proof | None, winner: asyncio.Future[WebSocket]
    ) -> None:
        """Connect to an endpoint and exchange greetings; on success, end the other attempts."""
        lines = self._connection.lines
        began = now()
        share = self._share_of_timeout(len(self._rotation.all))
        standby = self._connection.standby.hand_over(endpoint)
        line = standby or lines.borrow(endpoint, share, is_urgent=True)
        socket = line.socket
        socket.test()
        try:
            await line.opened()
            lines.detach(line)
            self.sockets.add(line.promote())
            async with self.timeouts.after(max(share, ATTEMPT_SECONDS_MAX)):
                result = await self._authentication.introduce(socket, proof, self.timeouts)
            self._connection.protocol_state.greet(result, now())
        except _FAILURES as error:
            line.close()
            is_timeout = isinstance(error, TimeoutError)
            self._record_failure(
                endpoint, _silence(endpoint, now() - began) if is_timeout else error
            )
            return
        finally:
            self.sockets.discard(socket)
            lines.release(line)
        self.end_attempts()
        self._rotation.choose(endpoint)
        winner.set_result(socket)
        self._connection.on_greeted(socket, result)

    def end_attempts(self) -> None:
        """End all open attempts except the calling one; unfinished handshakes become spares."""
        # Abort the sockets at once: the protocol state must get no frame from two members.
        for socket in self.sockets:
            socket.abort(ConnectionLost("the connection was not established"))
        for attempt in self._attempts:
            if attempt is not asyncio.current_task(attempt.get_loop()):
                attempt.cancel()
        self._attempts.clear()
        self._started_at.clear()

    def _record_failure(self, endpoint: Endpoint, failure: Exception) -> None:
        error, is_refusal = explain_tls_error(failure, endpoint)
        if self._is_final(error, is_refusal):
            is_refusal = True
            self._refusals[endpoint] = error
        is_answer = isinstance(error, CoordinatorError) and not isinstance(error, ClientError)
        if is_answer and not isinstance(error, ClusterMismatch):
            self._reached_at = now()
        urls = [each.url for each in self._rotation.all]
        self._outage.add(endpoint.url, error, now(), urls, is_refusal=is_refusal)
        self._connection.protocol_state.last_error = error

    def _is_final(self, error: Exception, is_tls_error: bool) -> TypeGuard[CoordinatorError]:
        """Whether an endpoint's refusal is permanent, so that retrying is pointless."""
        if is_tls_error:  # A client that was connected before waits for a fixed certificate.
            return not self._connection.protocol_state.client
        return isinstance(error, CoordinatorError) and not (
            error.retryable or isinstance(error, TRANSIENT_ERRORS)
        )

    def _refusal(self) -> CoordinatorError | None:
        """Return the error with which calls fail after this round; None if they keep waiting."""
        if all(endpoint in self._refusals for endpoint in self._rotation.all):
            return [*self._refusals.values()][-1]
        if now() - self._reached_at < REPLACED_SECONDS:
            return None
        # Machines that were lost with the old cluster never refuse. A learned address proves
        # nothing, because an unrelated cluster may have taken it over.
        given = (self._refusals.get(endpoint) for endpoint in self._rotation.given)
        return next((error for error in given if isinstance(error, ClusterMismatch)), None)


def _silence(endpoint: Endpoint, seconds: float) -> TimeoutError:
    return TimeoutError(f"{endpoint.url} did not respond within {seconds:.2g} s")
