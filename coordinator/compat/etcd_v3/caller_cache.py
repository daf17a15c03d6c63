"""Identify the callers of a gRPC connection, and cache the result for some seconds."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coordinator.state.permissions.rights import caller_roles
from coordinator_sdk.errors import Unauthenticated
from coordinator_sdk.protocol.auth import INVALID_TOKEN

if TYPE_CHECKING:
    from coordinator.api.admission.connection_slots import ConnectionSlot
    from coordinator.api.login.authentication import Authenticator
    from coordinator.api.login.caller import Caller
    from coordinator.node.node import Node

CACHE_SECONDS: Final = 2.0
"""How long a caller is cached. Short, because a simple token stays valid only while it is used."""


class CallerLookup(NamedTuple):
    """Identifies callers by the credentials that one client sends.

    A credential is the value of the ``token`` or ``authorization`` header, or empty. Both methods
    raise `Unauthenticated` if it is wrong or has expired.

    Attributes:
        origin: The client's address, ``host:port``.
        tls: The TLS object of its connection; None without TLS.
    """

    node: Node
    authenticator: Authenticator
    origin: str
    tls: Any

    def identify(self, credential: bytes) -> Caller:
        """Identify a caller by the state that this member has applied."""
        caller = self.authenticator.identify(credential, self.origin, self.tls)
        return self._existing(caller, credential)

    async def identify_linearizable(self, credential: bytes) -> Caller:
        """Identify a caller by a state that includes every change acknowledged so far."""
        caller = await self.authenticator.identify_linearizable(credential, self.origin, self.tls)
        return self._existing(caller, credential)

    def _existing(self, caller: Caller, credential: bytes) -> Caller:
        """Refuse the token of a user without a record or a role rule, with etcd's error."""
        store = self.node.machine.auth
        if credential and caller.actor and caller.actor not in store.users:
            if not caller_roles(store, caller.actor, caller.scope):
                reason = "its user has neither an account nor a role rule"
                self.authenticator.rejections.log(reason, self.origin)
                raise Unauthenticated(INVALID_TOKEN)
        return caller


class CallerCache:
    """Identifies the callers of one connection, and remembers the last one.

    The methods raise as those of `CallerLookup` do. `caller` and `identify_linearizable` also count
    the connection for the user, and raise `Exhausted` if that user may not have another one.
    """

    __slots__ = ("_caller", "_credential", "_generation", "_lookup", "_slot", "_until_s")

    def __init__(self, lookup: CallerLookup, slot: ConnectionSlot) -> None:
        self._lookup = lookup
        self._slot = slot
        self._credential: bytes | None = None
        self._caller: Caller | None = None
        self._generation = (-1, -1, -1)
        self._until_s = 0.0

    def caller(self, credential: bytes, now_s: float) -> Caller:
        """Identify a caller, from the cache if the credential is the same; `now_s` is monotonic."""
        generation = self._lookup.authenticator.generation
        cached = self._caller
        if (
            cached is not None
            and generation == self._generation
            and now_s < self._until_s
            and credential == self._credential
        ):
            return cached
        caller = self.identify(credential)
        self._slot.take(caller)
        self._credential, self._generation = credential, generation
        self._until_s = now_s + CACHE_SECONDS
        self._caller = caller
        return caller

    def identify(self, credential: bytes) -> Caller:
        """Empty the cache, and identify a caller by the state that this member has applied."""
        self._caller = None
        return self._lookup.identify(credential)

    async def identify_linearizable(self, credential: bytes) -> Caller:
        """Identify a caller by a state that includes every change acknowledged so far."""
        caller = await self._lookup.identify_linearizable(credential)
        self._slot.take(caller)
        return caller
