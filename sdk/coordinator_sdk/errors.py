"""The exception tree, shared by the server and its clients.

The tree is ordered by the question a caller asks first: *did it happen?*

::

    CoordinatorError
    ├─ NotApplied                    it certainly did not happen
    │  ├─ InvalidRequest        400  the request is wrong; `details["field"]` names the field
    │  │  ├─ RequestTooLarge    413
    │  │  └─ FutureRevision     400
    │  ├─ Unauthenticated       401
    │  ├─ PermissionDenied      403
    │  ├─ NotFound              404
    │  │  ├─ LeaseNotFound
    │  │  ├─ NotServed               no handler serves the request's topic
    │  │  └─ SessionNotFound
    │  ├─ Conflict              409
    │  │  ├─ AlreadyExists
    │  │  ├─ WouldDeadlock           the same owner already holds or awaits it
    │  │  ├─ LimitDiffers            it exists with a different limit
    │  │  ├─ NotHeld                 the caller does not hold it
    │  │  ├─ GuardFailed        412  the fencing token is stale
    │  │  ├─ SequenceDiffers    412  the topic's last sequence is not the expected one
    │  │  ├─ GenerationChanged       the group's participants have changed
    │  │  ├─ UpgradeNeeded           a member's release does not support this yet
    │  │  └─ RequestReused           request id seen before with another command
    │  ├─ Gone                  410
    │  │  ├─ Compacted               history below `details["compact_revision"]` is gone
    │  │  └─ TopicTruncated          messages below `details["first_sequence"]` are gone
    │  ├─ Exhausted             429
    │  │  ├─ NoSpace            507
    │  │  └─ TopicFull          507  a consumer group still needs the oldest messages
    │  ├─ AcquireTimeout        408  the wait ended before the grant
    │  ├─ UnknownOperation      501
    │  └─ Unavailable           503  retry on this or another member
    │     ├─ NoLeader
    │     └─ Stopping
    ├─ OutcomeUnknown           504  it may have happened
    │  └─ AnswerTimeout              no reply arrived in time
    ├─ AnswerFailed             502  the handler of the request raised an error
    ├─ ClusterMismatch          421  the endpoint belongs to another cluster
    ├─ Internal                 500
    └─ ClientError                   raised by the client itself
       ├─ ConnectFailed              no endpoint answered
       ├─ ConnectionLost
       ├─ SessionLost                the session ended while in use
       │  ├─ LockLost
       │  ├─ LeadershipLost
       │  ├─ JobLost
       │  ├─ MessageLost
       │  └─ MembershipLost
       ├─ JobFailed                  the job has run, and failed
       ├─ Stale                      the local copy is older than `max_age`
       ├─ UnreadableConfig           the document does not fit the program's type
       ├─ NoInstance                 no instance of the service can take calls
       ├─ Misdirected           421  this process does not serve the part or term
       └─ ClientClosed

Every class has a stable ``code``, which is sent over the wire; `error_from_wire` rebuilds the same
class on the other side.
"""

from __future__ import annotations

from typing import Any, ClassVar

__all__ = [
    "AcquireTimeout",
    "AlreadyExists",
    "AnswerFailed",
    "AnswerTimeout",
    "ClientClosed",
    "ClientError",
    "ClusterMismatch",
    "Compacted",
    "Conflict",
    "ConnectFailed",
    "ConnectionLost",
    "CoordinatorError",
    "Exhausted",
    "FutureRevision",
    "GenerationChanged",
    "Gone",
    "GuardFailed",
    "Internal",
    "InvalidRequest",
    "JobFailed",
    "JobLost",
    "LeadershipLost",
    "LeaseNotFound",
    "LimitDiffers",
    "LockLost",
    "MembershipLost",
    "MessageLost",
    "Misdirected",
    "NoInstance",
    "NoLeader",
    "NoSpace",
    "NotApplied",
    "NotFound",
    "NotHeld",
    "NotServed",
    "OutcomeUnknown",
    "PermissionDenied",
    "RequestReused",
    "RequestTooLarge",
    "SequenceDiffers",
    "SessionLost",
    "SessionNotFound",
    "Stale",
    "Stopping",
    "TopicFull",
    "TopicTruncated",
    "Unauthenticated",
    "Unavailable",
    "UnknownOperation",
    "UnreadableConfig",
    "UpgradeNeeded",
    "WouldDeadlock",
    "error_from_wire",
]

_BY_CODE: dict[str, type[CoordinatorError]] = {}


class CoordinatorError(Exception):
    """Base class for all server and client errors.

    Attributes:
        message: One sentence that says what is wrong and, where possible, how to fix it.
        details: JSON-compatible data, such as the name of the offending field.
    """

    code: ClassVar[str] = "error"
    http_status: ClassVar[int] = 500
    retryable: ClassVar[bool] = False

    def __init__(self, message: str = "", **details: Any) -> None:
        super().__init__(message or self.code)
        self.message: str = message or self.code
        self.details = details

    def __init_subclass__(
        cls, code: str, http: int | None = None, retryable: bool | None = None
    ) -> None:
        super().__init_subclass__()
        if not code:  # An alias that keeps its parent's code.
            return
        if code in _BY_CODE:  # pragma: no cover - a programming error, seen at import
            raise RuntimeError(f"error code {code!r} is already used by {_BY_CODE[code].__name__}")
        cls.code = code
        if http is not None:
            cls.http_status = http
        if retryable is not None:
            cls.retryable = retryable
        _BY_CODE[code] = cls

    def __str__(self) -> str:
        return self.message


class NotApplied(CoordinatorError, code="not_applied"):
    """The request definitely had no effect."""


class InvalidRequest(NotApplied, code="invalid_request", http=400):
    """The request is invalid; ``details["field"]`` names the invalid field, if any."""


class RequestTooLarge(InvalidRequest, code="request_too_large", http=413):
    """The request exceeds the size limit."""


class FutureRevision(InvalidRequest, code="future_revision", http=400):
    """The requested revision does not exist yet."""


class Unauthenticated(NotApplied, code="unauthenticated", http=401):
    """The caller's credential is missing, invalid or expired."""


class PermissionDenied(NotApplied, code="permission_denied", http=403):
    """The caller lacks a permission; see ``details["missing"]``."""


class NotFound(NotApplied, code="not_found", http=404):
    """The requested object does not exist."""


class LeaseNotFound(NotFound, code="lease_not_found"):
    """The lease does not exist or has expired."""


class SessionNotFound(NotFound, code="session_not_found"):
    """The session does not exist or has expired."""


class NotServed(NotFound, code="not_served"):
    """No handler is serving the request's topic."""


class Conflict(NotApplied, code="conflict", http=409):
    """The current state does not allow the request."""


class AlreadyExists(Conflict, code="already_exists"):
    """The object already exists."""


class WouldDeadlock(Conflict, code="would_deadlock"):
    """The caller already holds or awaits this resource, or waiting would cause a deadlock."""


class LimitDiffers(Conflict, code="limit_differs"):
    """The semaphore, group or rate limit exists with another size; see ``details["limit"]``."""


class NotHeld(Conflict, code="not_held"):
    """The caller does not hold the lock or other resource."""


class GuardFailed(Conflict, code="guard_failed", http=412):
    """The fencing token is stale, so nothing was written."""


class SequenceDiffers(Conflict, code="sequence_differs", http=412):
    """The topic's last sequence number is not as expected; see ``details["last_sequence"]``."""


class GenerationChanged(Conflict, code="generation_changed"):
    """The group's participants have changed; call `GroupMember.regroup` to continue."""


class UpgradeNeeded(Conflict, code="upgrade_needed"):
    """The members in ``details["members"]`` must be upgraded to support the request."""


class RequestReused(Conflict, code="request_reused"):
    """A request ID was reused for another command, or is below the ``floor`` the client sent."""


class Gone(NotApplied, code="gone", http=410):
    """The requested data has been removed."""


class Compacted(Gone, code="compacted"):
    """The requested revision has been compacted."""


class TopicTruncated(Gone, code="topic_truncated"):
    """The retention policy removed messages before a subscription or a read received them."""


class Exhausted(NotApplied, code="exhausted", http=429):
    """A limit has been reached; ``details["limit"]`` names it."""


class NoSpace(Exhausted, code="no_space", http=507):
    """A cluster, namespace or key prefix quota is full; see ``details``."""


class TopicFull(Exhausted, code="topic_full", http=507):
    """The topic is full, and consumer group ``details["group"]`` needs the oldest messages."""


class AcquireTimeout(NotApplied, code="acquire_timeout", http=408):
    """The request timed out while waiting and was removed from the queue."""

    @property
    def retry_after(self) -> Any:
        """Seconds until a rate limit is expected to have the units; None for other grants."""
        return self.details.get("retry_after")


class UnknownOperation(NotApplied, code="unknown_operation", http=501):
    """This member does not support the operation."""


class Unavailable(NotApplied, code="unavailable", http=503, retryable=True):
    """The member cannot serve the request now; retry later or on another member."""


class NoLeader(Unavailable, code="no_leader"):
    """The cluster currently has no leader."""


class Stopping(Unavailable, code="stopping"):
    """The member is shutting down."""


class OutcomeUnknown(CoordinatorError, code="outcome_unknown", http=504):
    """The request may have been applied; only a retry with the same request ID is safe."""


class AnswerTimeout(OutcomeUnknown, code="answer_timeout"):
    """No reply arrived in time; a handler may still be processing the request."""


class AnswerFailed(CoordinatorError, code="answer_failed", http=502):
    """The request handler raised an error; see ``details["error"]``."""


class ClusterMismatch(CoordinatorError, code="cluster_mismatch", http=421):
    """The endpoint is not in the cluster to which the client was previously connected."""


class Internal(CoordinatorError, code="internal", http=500):
    """The server encountered an unexpected error."""


class ClientError(CoordinatorError, code="client_error"):
    """Base class for errors raised by the client itself."""


class ConnectFailed(ClientError, code="connect_failed", retryable=True):
    """No endpoint was reachable."""


class ConnectionLost(ClientError, code="connection_lost", retryable=True):
    """The connection broke before the response arrived."""


class SessionLost(ClientError, code="session_lost"):
    """The session expired or was closed while in use."""


class LockLost(SessionLost, code="lock_lost"):
    """The lock was lost while the protected code was running."""


class LeadershipLost(SessionLost, code="leadership_lost"):
    """Leadership was lost while the leader's code was running."""


class JobLost(SessionLost, code="job_lost"):
    """The process lost ownership of the running job; another process may now run the job."""


class MessageLost(SessionLost, code="message_lost"):
    """The consumer lost the message while handling it; another consumer may receive it."""


class MembershipLost(SessionLost, code="membership_lost"):
    """The participant was removed from the group while the participant's code was running."""


class JobFailed(ClientError, code="job_failed"):
    """The job ran and failed with ``details["error"]``. The next call runs the job again."""


class Stale(ClientError, code="stale"):
    """The local copy is too old; ``details["age"]`` is its age in seconds."""


class UnreadableConfig(ClientError, code="unreadable_config"):
    """A configuration document does not match the expected type."""


class NoInstance(ClientError, code="no_instance"):
    """No service instance is available; the error message gives the reason for each instance."""


class Misdirected(ClientError, code="misdirected", http=421):
    """This process does not serve the key's part or the term; respond with 421 and ``headers``."""

    headers: dict[str, str]


class ClientClosed(ClientError, code="client_closed"):
    """The client has been closed."""


def error_from_wire(
    code: str, message: str, details: dict[str, Any] | None = None
) -> CoordinatorError:
    """Rebuild an error received over the wire.

    Args:
        code: The stable code; an unknown one yields a plain `CoordinatorError`.
        message: The human-readable message.
        details: JSON-compatible data.

    Returns:
        An instance of the class that carries ``code``.
    """
    kind = _BY_CODE.get(code, CoordinatorError)
    error = kind.__new__(kind)
    CoordinatorError.__init__(error, message)
    error.details.update(details or {})  # Not as keywords: a detail may be named like a parameter.
    return error
