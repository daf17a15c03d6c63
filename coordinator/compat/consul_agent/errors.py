"""The errors of the agent."""

from __future__ import annotations

import random
from typing import Final

from coordinator_sdk.errors import (
    ClusterMismatch,
    CoordinatorError,
    Exhausted,
    InvalidRequest,
    PermissionDenied,
    Unauthenticated,
)

REFUSED_PAUSE_SECONDS_MAX: Final = 15.0


class CannotStart(Exception):
    """The data directory, a definition file, a port or the node name can't be used."""


class Refusal(Exception):
    """An error that is sent to the caller as plain text.

    Attributes:
        status: The HTTP status.
    """

    def __init__(self, message: str, status: int = 400) -> None:
        super().__init__(message)
        self.status = status


class ServiceRefusal(Refusal):
    """A refusal that is due to one service.

    Attributes:
        id: The id of the service.
    """

    def __init__(self, id: str, message: str, status: int = 400) -> None:
        super().__init__(message, status)
        self.id = id


class NameTaken(ServiceRefusal):
    """Another agent has the node name. It may be a predecessor, so the change is kept."""


def unsupported(what: str, status: int = 400) -> Refusal:
    """Return the error for a feature of Consul that the agent lacks."""
    return Refusal(f"coordinator agent does not support {what}", status)


def is_outage(error: CoordinatorError) -> bool:
    """Return whether an error means that the cluster did not answer, rather than refused."""
    refusals = (InvalidRequest, Unauthenticated, PermissionDenied, Exhausted)
    return isinstance(error, ClusterMismatch) or not isinstance(error, refusals)


def retry_pause(seconds: float, refusals: int) -> float:
    """Return the pause before a retry: ``seconds``, doubled for each consecutive refusal.

    Only an operator ends a refusal, and all agents that share a role are refused together.
    """
    if not refusals:
        return seconds
    longest = min(seconds * 2.0 ** min(refusals, 10), REFUSED_PAUSE_SECONDS_MAX)
    return longest * random.uniform(0.75, 1)


def refusal_of(error: CoordinatorError) -> Refusal:
    """Translate an error of the cluster; never into 404, which clients take for an empty answer."""
    if is_outage(error):
        return Refusal(f"the cluster did not respond: {error}", 503)
    if isinstance(error, Unauthenticated | PermissionDenied):
        return Refusal(f"the cluster rejected the agent's credential: {error}", 403)
    return Refusal(
        f"the cluster rejected the request: {error}", 429 if isinstance(error, Exhausted) else 400
    )
