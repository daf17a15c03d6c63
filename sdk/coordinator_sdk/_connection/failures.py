"""Choose the error of a failed request, which says whether the change may have been applied.

Pure. A `NotApplied` error promises that it was not. The refusal of a retry says that only about the
retry, so a change that was already in doubt ends with `OutcomeUnknown`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..errors import (
    ClientError,
    ConnectFailed,
    ConnectionLost,
    CoordinatorError,
    Exhausted,
    NoLeader,
    NotApplied,
    OutcomeUnknown,
    PermissionDenied,
    RequestReused,
    RequestTooLarge,
    Unauthenticated,
    UnknownOperation,
)
from .calls import CHANGE
from .endpoints import DEFAULT_ENDPOINT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from .calls import PendingCall

FORGOTTEN = (
    "the connection broke before the response arrived, and the cluster no longer tracks this "
    "client: the change may have been applied"
)


_INCONCLUSIVE_REFUSALS = (
    Unauthenticated,
    PermissionDenied,
    Exhausted,
    RequestTooLarge,
    RequestReused,
    UnknownOperation,
)
"""Refusals that a member may send before it looks up the outcome of an earlier attempt."""

TRANSIENT_ERRORS = (Exhausted, OutcomeUnknown)
"""Temporary failures of a greeting, under overload or during a leader change; it is retried."""


def refusal_error(call: PendingCall, error: CoordinatorError) -> CoordinatorError:
    """Return the caller's error for a refusal by a member."""
    return unknown_if_in_doubt(call, error) if isinstance(error, _INCONCLUSIVE_REFUSALS) else error


def unknown_if_in_doubt(call: PendingCall, error: CoordinatorError) -> CoordinatorError:
    """Return the caller's error for a failure that says nothing about earlier attempts."""
    if call.mode != CHANGE or not call.in_doubt or not isinstance(error, NotApplied):
        return error
    return OutcomeUnknown(
        "the first attempt got no response, so the change may have been applied; the retry was "
        f"rejected: {error}",
        refusal=error.code,
    )


def timeout_error(
    call: PendingCall, limit: float, last_error: Exception | None, no_leader: NoLeader | None
) -> CoordinatorError:
    """Return the caller's error for a call that has timed out.

    Args:
        call: The call.
        limit: Its timeout, in seconds.
        last_error: The error that broke the last connection.
        no_leader: The error to prefer if the cluster has no leader; None if it has one.
    """
    if call.refusal is not None and not call.in_doubt:
        return no_leader or call.refusal
    if not call.id:
        why = f": {last_error}" if last_error else ""
        return no_leader or ConnectFailed(
            f"no endpoint accepted the request within {limit:g} s{why}"
        )
    if call.mode == CHANGE:
        return OutcomeUnknown(f"no answer within {limit:g} s: the change may have been applied")
    return no_leader or ConnectionLost(f"no answer within {limit:g} s")


def connect_error(urls: Sequence[str], last_errors: Mapping[str, Exception]) -> ConnectFailed:
    """Return the error for a client that could not connect.

    Args:
        urls: The endpoints that it was given.
        last_errors: The last error of each endpoint.
    """
    answers = {
        url: error
        for url, error in last_errors.items()
        if isinstance(error, CoordinatorError) and not isinstance(error, ClientError)
    }
    if answers:
        refusals = "; ".join(f"{url} responded: {error}" for url, error in answers.items())
        return ConnectFailed(
            f"no coordinator can serve requests at the moment: {refusals}", endpoints=[*urls]
        )
    last_error = next(reversed([*last_errors.values()]), None)
    why = f" ({str(last_error) or type(last_error).__name__})" if last_error is not None else ""
    if isinstance(last_error, ConnectionLost) and last_error.details.get("is_refusal"):
        return ConnectFailed(f"{', '.join(urls)} refused this client{why}", endpoints=[*urls])
    advice = "start one with `make run` or `coordinator serve`"
    if isinstance(last_error, ConnectionLost) and last_error.details.get("is_stranger"):
        why = f", but another program or protocol does{why}"
        advice = "check that the port is correct: it must be the client port, not the peer port"
    if [*urls] == [DEFAULT_ENDPOINT]:
        advice += "; if it runs elsewhere, set COORDINATOR_ENDPOINTS or pass its URL to the client"
    return ConnectFailed(
        f"no coordinator answers at {', '.join(urls)}{why}; {advice}", endpoints=[*urls]
    )
