"""Hashes and verifies passwords, without revealing through timing whether a user exists.

The stored form is ``scrypt$<log2 n>$<r>$<p>$<salt>$<hash>``. Hashing is slow on purpose. It runs in
a small thread pool with a bounded queue, so that logins can't exhaust the CPU or the memory.
"""

from __future__ import annotations

import asyncio
import hashlib
import hmac
import secrets
from base64 import b64decode, b64encode
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, Final, TypeVar

from coordinator.api.field_rules import invalid
from coordinator_sdk.errors import Exhausted

if TYPE_CHECKING:
    from collections.abc import Callable

ResultT = TypeVar("ResultT")

COST_DEFAULT: Final = 15
"""log2 of the memory that one hash takes, in KiB: 32 MiB."""
BLOCK: Final = 8  # scrypt's r
PASSES: Final = 3  # scrypt's p
SALT_BYTES: Final = 16
HASH_BYTES: Final = 32
PASSWORD_BYTES_MAX: Final = 1024
THREADS: Final = 2
WAITING_MAX: Final = 256
"""How many hash computations may be pending; more are refused."""
CACHED_MAX: Final = 4096
"""How many users' verified passwords are cached."""
_SCHEME: Final = "scrypt"


def hash_password(password: str, salt: bytes, cost: int = COST_DEFAULT) -> str:
    """Hash a password; slow on purpose.

    Args:
        password: The password.
        salt: Random, or at least never used twice.
        cost: log2 of the memory it takes, in KiB.
    """
    digest = _scrypt(password, salt, cost, BLOCK, PASSES)
    return f"{_SCHEME}${cost}${BLOCK}${PASSES}${_base64(salt)}${_base64(digest)}"


def verify_password(password: str, stored_hash: str) -> bool:
    """Return whether a password matches a stored hash; slow on purpose.

    A hash in a form that this release does not know matches no password.
    """
    try:
        scheme, cost, block, passes, salt, expected = stored_hash.split("$")
        if scheme != _SCHEME or not 1 <= int(cost) <= 20:
            return False
        digest = _scrypt(password, b64decode(salt), int(cost), int(block), int(passes))
        return hmac.compare_digest(digest, b64decode(expected))
    except (ValueError, MemoryError):
        return False


def check_password(password: str) -> None:
    """Validate the length of a password.

    Raises:
        InvalidRequest: It is empty, or too long.
    """
    if not password:
        raise invalid("password", "must not be empty")
    if len(password.encode("utf-8", "surrogatepass")) > PASSWORD_BYTES_MAX:
        raise invalid("password", f"must be at most {PASSWORD_BYTES_MAX} bytes")


def _scrypt(password: str, salt: bytes, cost: int, block: int, passes: int) -> bytes:
    n = 1 << cost
    return hashlib.scrypt(
        password.encode("utf-8", "surrogatepass"),
        salt=salt,
        n=n,
        r=block,
        p=passes,
        maxmem=128 * block * (n + passes + 2) + (1 << 20),
        dklen=HASH_BYTES,
    )


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


class Passwords:
    """Hashes and compares passwords off the event loop.

    Args:
        cost: As for `hash_password`.
    """

    def __init__(self, cost: int = COST_DEFAULT) -> None:
        self._cost = cost
        self._threads: ThreadPoolExecutor | None = None
        self._waiting = 0
        self._secret = secrets.token_bytes(32)
        # A dummy hash for unknown users, so that they take as long as a wrong password.
        self._dummy_hash = f"{_SCHEME}${cost}${BLOCK}${PASSES}${'A' * 22}==${'A' * 43}="
        self._verified: dict[str, tuple[str, bytes]] = {}
        self._checks: dict[tuple[str, bytes], asyncio.Future[bool]] = {}
        """The checks in progress, by user and digest of the password and the stored hash."""

    async def hashed(self, password: str, client: int = 0, request: int = 0) -> str:
        """Hash a password.

        Args:
            password: The password.
            client: The id of the client; 0 if it has none.
            request: The id of the request. With ``client`` it seeds the salt, so a retry gets the
                same hash.

        Raises:
            InvalidRequest: It is empty, or too long.
            Exhausted: Too many hash computations are pending.
        """
        check_password(password)
        salt = secrets.token_bytes(SALT_BYTES)
        if client:
            seed = client.to_bytes(8, "big") + request.to_bytes(8, "big", signed=True)
            salt = hashlib.blake2b(seed, digest_size=SALT_BYTES, person=b"password salt").digest()
        return await self._run(hash_password, password, salt, self._cost)

    async def matches(self, user: str, password: str, stored_hash: str) -> bool:
        """Return whether a password is correct.

        An unknown user, whose ``stored_hash`` is empty, and a hash of an unknown scheme take as
        long as a wrong password. A correct password is cached as an HMAC under a secret of this
        process, so that the next check is fast; the entry is void once the password changes.
        Concurrent checks with the same arguments share one computation.

        Raises:
            Exhausted: Too many hash computations are pending.
        """
        if len(password) > PASSWORD_BYTES_MAX:
            return False
        text = password.encode("utf-8", "surrogatepass") + b"\0" + stored_hash.encode()
        digest = hmac.digest(self._secret, text, "sha256")
        cached = self._verified.get(user)
        if (
            cached is not None
            and cached[0] == stored_hash
            and hmac.compare_digest(cached[1], digest)
        ):
            return True
        check = self._checks.get((user, digest))
        if check is None:
            check = asyncio.ensure_future(self._check(user, password, stored_hash, digest))
            self._checks[user, digest] = check
            check.add_done_callback(partial(self._end_check, user, digest))
        return await asyncio.shield(check)  # Others may still wait when this caller has left.

    def _end_check(self, user: str, digest: bytes, check: asyncio.Future[bool]) -> None:
        del self._checks[user, digest]
        if not check.cancelled():
            check.exception()  # retrieved, so that asyncio does not log it if nobody waits

    async def _check(self, user: str, password: str, stored_hash: str, digest: bytes) -> bool:
        is_known = stored_hash.startswith(f"{_SCHEME}$")
        is_correct = await self._run(
            verify_password, password, stored_hash if is_known else self._dummy_hash
        )
        if not is_correct or not is_known:
            return False
        if len(self._verified) >= CACHED_MAX:
            self._verified.clear()
        self._verified[user] = (stored_hash, digest)
        return True

    async def _run(self, work: Callable[..., ResultT], *arguments: object) -> ResultT:
        if self._waiting >= WAITING_MAX:
            raise Exhausted("too many concurrent logins; try again later", limit="logins")
        if self._threads is None:
            self._threads = ThreadPoolExecutor(THREADS, "passwords")
        self._waiting += 1
        try:
            loop = asyncio.get_running_loop()
            return await loop.run_in_executor(self._threads, work, *arguments)
        finally:
            self._waiting -= 1

    def close(self) -> None:
        """Shut down the thread pool."""
        if self._threads is not None:
            self._threads.shutdown(wait=False, cancel_futures=True)
            self._threads = None
