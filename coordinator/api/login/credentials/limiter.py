"""Limits failed logins: per user, per address, and per user from one address.

Each limit is a token bucket: a failure takes a token, and tokens refill over time. The buckets are
in fixed-size tables indexed by a keyed hash. So an attacker can neither evict another's bucket nor
choose to share it, and made-up names take no memory.

One address alone can't lock a user out, because it gets fewer attempts per user than the user's own
bucket holds. At an address where the user has logged in before, only the bucket of that pair
applies, so failures elsewhere have no effect.

An attempt takes its tokens in advance, so that concurrent guesses gain nothing. A login that finds
a bucket empty waits for the attempts that hold its tokens, because they may turn out to be correct.
"""

from __future__ import annotations

import asyncio
import ipaddress
import secrets
from dataclasses import dataclass
from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from collections.abc import Callable

BUCKETS: Final = 8192
USER_BURST: Final = 50
USER_SECONDS: Final = 5.0
"""Time in which a user's bucket regains one token."""
ADDRESS_BURST: Final = 20
ADDRESS_SECONDS: Final = 2.0
PAIR_BURST: Final = 20
PAIR_SECONDS: Final = 10.0
"""Time in which the bucket of a user and address regains one token; longer than `USER_SECONDS`."""
LOGGED_IN_MAX: Final = 16_384
"""How many pairs of user and address with a successful login are kept; the oldest are dropped."""
WAITING_MAX: Final = 4096
"""How many logins may wait for the results of others."""


class Buckets:
    """A fixed-size table of token buckets with the same settings.

    Args:
        burst: The capacity of a bucket.
        seconds: Time in which a bucket regains one token.
    """

    def __init__(self, burst: int, seconds: float) -> None:
        self._burst = burst
        self._seconds = seconds
        self._key = secrets.token_bytes(16)
        self._tokens = [float(burst)] * BUCKETS
        self._updated_at = [0.0] * BUCKETS

    def take(self, name: str, now: float) -> float:
        """Take a token.

        Returns:
            0 if a token was taken, else the seconds until one is available.
        """
        index = self._index(name)
        tokens = min(
            self._burst, self._tokens[index] + (now - self._updated_at[index]) / self._seconds
        )
        self._updated_at[index] = now
        if tokens < 1:
            self._tokens[index] = tokens
            return (1 - tokens) * self._seconds
        self._tokens[index] = tokens - 1
        return 0.0

    def refund(self, name: str) -> None:
        """Return a token to its bucket, for an attempt that does not count as a failure."""
        index = self._index(name)
        self._tokens[index] = min(self._burst, self._tokens[index] + 1)

    def _index(self, name: str) -> int:
        return int.from_bytes(_digest(name, self._key, 4), "big") % BUCKETS


class LoginLimiter:
    """Decides whether a login may be attempted now, or when.

    Args:
        clock: Monotonic seconds.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._users = Buckets(USER_BURST, USER_SECONDS)
        self._addresses = Buckets(ADDRESS_BURST, ADDRESS_SECONDS)
        self._pairs = Buckets(PAIR_BURST, PAIR_SECONDS)
        self._key = secrets.token_bytes(16)
        self._logged_in: dict[bytes, None] = {}
        self._undecided: dict[tuple[Buckets, str], set[asyncio.Task[int]]] = {}
        """The verifications in progress, by the bucket from which they took a token."""
        self._queue = asyncio.Lock()
        self._waiting = 0

    async def wait_for_undecided(self, user: str, address: str) -> None:
        """Wait until only real failures can make `admit` refuse an attempt.

        Raises:
            Exhausted: Too many logins are waiting.
        """
        if not self._blockers(user, address):
            return
        if self._waiting >= WAITING_MAX:
            raise Exhausted("too many concurrent logins; try again later", limit="logins")
        self._waiting += 1
        try:
            async with self._queue:  # A result wakes only the first login in line.
                while blockers := self._blockers(user, address):
                    await asyncio.wait(blockers, return_when=asyncio.FIRST_COMPLETED)
        finally:
            self._waiting -= 1

    def track(self, attempt: LoginAttempt, verification: asyncio.Task[int]) -> None:
        """Treat an attempt as undecided until its verification ends."""

        def forget(_: object) -> None:
            for bucket in attempt.taken:
                self._undecided[bucket].remove(verification)
                if not self._undecided[bucket]:
                    del self._undecided[bucket]
            if not verification.cancelled():
                verification.exception()  # Otherwise, asyncio logs it if the client has left.

        for bucket in attempt.taken:
            self._undecided.setdefault(bucket, set()).add(verification)
        verification.add_done_callback(forget)

    def _blockers(self, user: str, address: str) -> set[asyncio.Task[int]]:
        """Return the verifications that hold tokens of a login's first empty bucket."""
        for buckets, name in self._buckets(user, address):
            if buckets.take(name, self._clock()):
                return self._undecided.get((buckets, name), set())
            buckets.refund(name)
        return set()

    def _buckets(self, user: str, address: str) -> list[tuple[Buckets, str]]:
        """Return the table and name of each bucket that applies to a login."""
        pair = _pair(user, address)
        wanted = [(self._pairs, pair)]
        if _digest(pair, self._key, 16) not in self._logged_in:
            wanted += [(self._addresses, network_of(address)), (self._users, user)]
        return wanted

    def admit(self, user: str, address: str) -> LoginAttempt:
        """Count an attempt as failed in advance; `succeeded` reverses that.

        Raises:
            Exhausted: Too many attempts have failed for that user or from that address.
        """
        now = self._clock()
        attempt = LoginAttempt(_pair(user, address), [])
        for buckets, name in self._buckets(user, address):
            wait = buckets.take(name, now)
            if wait:
                attempt.refund()
                raise Exhausted(
                    f"too many failed logins; try again in {int(wait) + 1} s",
                    limit="logins",
                    retry_after_s=int(wait) + 1,
                )
            attempt.taken.append((buckets, name))
        return attempt

    def succeeded(self, attempt: LoginAttempt) -> None:
        """Refund a successful attempt, and remember that its user has logged in from there."""
        attempt.refund()
        digest = _digest(attempt.pair, self._key, 16)
        self._logged_in.pop(digest, None)
        self._logged_in[digest] = None
        if len(self._logged_in) > LOGGED_IN_MAX:
            del self._logged_in[next(iter(self._logged_in))]


@dataclass(frozen=True)
class LoginAttempt:
    """One login attempt, with the tokens that it took.

    Attributes:
        pair: The client's network and the user.
        taken: The table and name of each bucket from which it took a token.
    """

    pair: str
    taken: list[tuple[Buckets, str]]

    def refund(self) -> None:
        """Refund the tokens that it took."""
        for buckets, name in self.taken:
            buckets.refund(name)


def _pair(user: str, address: str) -> str:
    return f"{network_of(address)} {user}"


def _digest(name: str, key: bytes, size: int) -> bytes:
    return blake2b(name.encode("utf-8", "surrogatepass"), digest_size=size, key=key).digest()


def network_of(address: str) -> str:
    """Return the unit in which addresses are counted: for IPv6 the /64, which one host may own."""
    if ":" not in address:
        return address
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return address
    if ip.version == 6:
        if ip.ipv4_mapped is not None:
            return str(ip.ipv4_mapped)
        return str(ipaddress.ip_network((ip, 64), strict=False))
    return address
