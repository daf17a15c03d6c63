"""Pauses that grow while an operation keeps failing."""

import asyncio

from .._connection.endpoints import RetryPolicy
from .._connection.process import generator


class Backoff:
    """Paces one retry loop by a policy, usually the client's.

    Attributes:
        failures: How many pauses were taken since the last `reset`.
    """

    def __init__(self, policy: RetryPolicy) -> None:
        self._policy = policy
        self.failures = 0

    def next_pause(self) -> float:
        """Count a failure, and return the seconds to wait before the next attempt."""
        self.failures += 1
        return self._policy.pause(self.failures, generator.random)

    async def sleep(self) -> None:
        """Count a failure, and wait until the next attempt is due."""
        await asyncio.sleep(self.next_pause())

    def reset(self) -> None:
        """Start again with the shortest pause, after a success."""
        self.failures = 0


def doubling(first: float, longest: float) -> Backoff:
    """Return a backoff without jitter, which is independent of the client's policy."""
    return Backoff(RetryPolicy(base=first, cap=longest, jitter=False))
