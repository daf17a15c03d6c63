"""The fields that the grant queues read from the requests of different domains. Pure."""

from __future__ import annotations

from typing import Protocol


class GrantRequest(Protocol):
    """Names a grant: a lock, a semaphore, an election and so on."""

    namespace: str
    name: str


class TicketRequest(GrantRequest, Protocol):
    """Names a ticket for a grant."""

    ticket: str


class TokenRequest(GrantRequest, Protocol):
    """Names a holder of a grant by its fencing token."""

    token: int


class OwnerRequest(GrantRequest, Protocol):
    """Is made on behalf of an owner, which is a name within a session."""

    session: int
    owner: str


class Claim(OwnerRequest, TokenRequest, Protocol):
    """Claims that its owner holds a grant with its token: a release, or the guard of a write."""


class OwnTicket(OwnerRequest, TicketRequest, Protocol):
    """Names a ticket, and the owner that it is for."""


class Acquire(OwnTicket, Protocol):
    """Asks for a grant. A ``timeout_ms`` of None waits forever, and 0 does not wait."""

    timeout_ms: int | None


class PermitAcquire(Acquire, Protocol):
    """Asks for permits of a semaphore, or for units of a rate limit."""

    @property
    def permits(self) -> int:
        """How many it asks for."""
