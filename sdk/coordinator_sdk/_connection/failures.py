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
    GenerationChanged,
    GuardFailed,
    LeaseNotFound,
    LimitDiffers,
    NoLeader,
    NotApplied,
    NotHeld,
    OutcomeUnknown,
    RequestReused,
    SequenceDiffers,
    SessionNotFound,
    WouldDeadlock,
)
from .calls import CHANGE, READ
from .endpoints import DEFAULT_ENDPOINT

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from .calls import PendingCall

FORGOTTEN = (
    "the connection broke before the response arrived, and the cluster no longer tracks this "
    "client: the change may have been applied"
)


_STORED_REFUSALS = (
    GenerationChanged,
    GuardFailed,
    LeaseNotFound,
    LimitDiffers,
    NotHeld,
    SequenceDiffers,
    SessionNotFound,
    WouldDeadlock,
)
"""Refusals that a change gets only from the state machine, which stores them for all attempts."""

TRANSIENT_ERRORS = (Exhausted, OutcomeUnknown)
"""Temporary failures of a greeting, under overload or during a leader change; it is retried."""


def refusal_error(
    call: PendingCall, error: CoordinatorError, *, is_recognized: bool
) -> CoordinatorError:
    """Return the caller's error for a refusal by a member.

    Args:
        call: The call.
        error: The refusal of its last attempt.
        is_recognized: Whether the member knew that the attempt was a retry.
    """
    if isinstance(error, _STORED_REFUSALS):
        return error
    # The command that has used the id may be an earlier attempt, as another member completed it.
    if is_recognized and not isinstance(error, RequestReused):
        return error
    return unknown_if_in_doubt(call, error)


def unknown_if_in_doubt(call: PendingCall, error: CoordinatorError) -> CoordinatorError:
    """Return the caller's error for a failure that says nothing about earlier attempts."""
    invites_retry = isinstance(error, NotApplied) or error.retryable
    if call.mode != CHANGE or not call.in_doubt or not invites_retry:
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
    if call.mode == READ and no_leader is not None:  # Any other call may have had an effect.
        return no_leader
    return ConnectionLost(f"no answer within {limit:g} s")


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
    for error in last_errors.values():
        if isinstance(error, ClientError) and error.details.get("is_listening"):
            # Starting a server would not help, and the error has its own advice about TLS.
            return ConnectFailed(
                f"no coordinator answers at {', '.join(urls)} ({error})", endpoints=[*urls]
            )
    advice = "start one with `make run` or `coordinator serve`"
    if isinstance(last_error, ConnectionLost) and last_error.details.get("is_stranger"):
        why = f", but another program or protocol does{why}"
        advice = "check that the port is correct: it must be the client port, not the peer port"
    if [*urls] == [DEFAULT_ENDPOINT]:
        advice += "; if it runs elsewhere, set COORDINATOR_ENDPOINTS or pass its URL to the client"
    return ConnectFailed(
        f"no coordinator answers at {', '.join(urls)}{why}; {advice}", endpoints=[*urls]
    )
