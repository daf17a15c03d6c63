"""Map errors to the gRPC status codes and texts that etcd uses. Pure.

Clients match the text byte for byte. An error with one of etcd's texts gets etcd's code for that
text; any other error gets the code of its class.
"""

from __future__ import annotations

from coordinator.api.error_wording import DENIED
from coordinator.net.grpc.codes import Code
from coordinator.wire import etcd_texts as texts
from coordinator_sdk import errors
from coordinator_sdk.errors import CoordinatorError
from coordinator_sdk.protocol import auth

DEADLINE_EXCEEDED = "context deadline exceeded"
DUPLICATE_WATCH_ID = "mvcc: duplicate watch ID provided on the WatchStream"
MORE_MESSAGES = "grpc: more than one message of a call"
NO_ELECTION_LEADER = "election: no leader"
NOT_ELECTED = "election: not leader"
LEADER_MISSING = '"leader" field must be provided'
SESSION_EXPIRED = "mutex: session is expired"

_TEXTS: dict[Code, tuple[str, ...]] = {
    Code.INVALID_ARGUMENT: (
        texts.KEY_EMPTY,
        texts.KEY_NOT_FOUND,
        texts.VALUE_PROVIDED,
        texts.LEASE_PROVIDED,
        texts.TOO_MANY_OPERATIONS,
        texts.DUPLICATE_KEY,
        texts.INVALID_SORT,
        texts.TOO_LARGE,
        texts.BAD_URLS,
        texts.WRONG_VERSION,
        texts.NO_DOWNGRADE,
        auth.USER_EMPTY,
        auth.ROLE_EMPTY,
        auth.INVALID_MANAGEMENT,
        auth.PERMISSION_NOT_GIVEN,
        auth.AUTH_FAILED,
    ),
    Code.OUT_OF_RANGE: (
        texts.COMPACTED,
        texts.FUTURE_REVISION,
        texts.TTL_TOO_LARGE,
    ),
    Code.NOT_FOUND: (
        texts.LEASE_NOT_FOUND,
        texts.MEMBER_NOT_FOUND,
    ),
    Code.FAILED_PRECONDITION: (
        texts.LEASE_EXISTS,
        texts.MEMBER_EXISTS,
        texts.URL_EXISTS,
        texts.NOT_ENOUGH_STARTED,
        texts.NOT_LEARNER,
        texts.NOT_READY,
        texts.TOO_MANY_LEARNERS,
        texts.BAD_TRANSFEREE,
        texts.NOT_LEADER,
        auth.AUTH_NOT_ENABLED,
        auth.USER_NOT_FOUND,
        auth.ROLE_NOT_FOUND,
        auth.USER_EXISTS,
        auth.ROLE_EXISTS,
        auth.ROOT_USER_MISSING,
        auth.ROOT_ROLE_MISSING,
        auth.ROLE_NOT_GRANTED,
        auth.PERMISSION_NOT_GRANTED,
    ),
    Code.DEADLINE_EXCEEDED: (DEADLINE_EXCEEDED,),
    Code.INTERNAL: (MORE_MESSAGES,),
    Code.RESOURCE_EXHAUSTED: (texts.NO_SPACE, texts.TOO_MANY_REQUESTS),
    Code.PERMISSION_DENIED: (auth.PERMISSION_DENIED,),
    Code.UNAUTHENTICATED: (auth.INVALID_TOKEN,),
    Code.UNAVAILABLE: (
        texts.NO_LEADER,
        texts.STOPPED,
        texts.TIMED_OUT,
        texts.UNHEALTHY,
        texts.TRANSFER_TOOK_TOO_LONG,
    ),
    Code.UNKNOWN: (NO_ELECTION_LEADER, NOT_ELECTED, LEADER_MISSING, SESSION_EXPIRED),
}
_CODE_OF_TEXT = {text: code for code, texts in _TEXTS.items() for text in texts}

# The first matching class decides, so subclasses come first. An empty text keeps the error's own.
_STATUS_OF_CLASS: tuple[tuple[type[CoordinatorError], Code, str], ...] = (
    (errors.Compacted, Code.OUT_OF_RANGE, ""),
    (errors.FutureRevision, Code.OUT_OF_RANGE, ""),
    (errors.RequestTooLarge, Code.INVALID_ARGUMENT, texts.TOO_LARGE),
    (errors.InvalidRequest, Code.INVALID_ARGUMENT, ""),
    (errors.Unauthenticated, Code.UNAUTHENTICATED, ""),
    (errors.PermissionDenied, Code.PERMISSION_DENIED, ""),
    (errors.NotFound, Code.NOT_FOUND, ""),
    (errors.Conflict, Code.FAILED_PRECONDITION, ""),
    (errors.Gone, Code.OUT_OF_RANGE, ""),
    (errors.NoSpace, Code.RESOURCE_EXHAUSTED, texts.NO_SPACE),
    (errors.Exhausted, Code.RESOURCE_EXHAUSTED, texts.TOO_MANY_REQUESTS),
    (errors.AcquireTimeout, Code.DEADLINE_EXCEEDED, ""),
    (errors.UnknownOperation, Code.UNIMPLEMENTED, ""),
    (errors.NoLeader, Code.UNAVAILABLE, texts.NO_LEADER),
    (errors.Stopping, Code.UNAVAILABLE, texts.STOPPED),
    # etcd has the same text for a request that was not served and for an unknown outcome.
    (errors.Unavailable, Code.UNAVAILABLE, texts.TIMED_OUT),
    (errors.OutcomeUnknown, Code.UNAVAILABLE, texts.TIMED_OUT),
)

_AUTH_REFUSALS = frozenset((auth.USER_EMPTY, auth.INVALID_TOKEN, auth.PERMISSION_DENIED))
_ADMIN_METHODS = frozenset(
    f"/etcdserverpb.Maintenance/{name}"
    for name in ("Alarm", "Defragment", "Downgrade", "Hash", "HashKV", "Snapshot")
)
"""Methods for which etcd words its authorization errors differently."""


class StatusError(Exception):
    """A gRPC status other than OK."""

    def __init__(self, code: Code, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


def etcd_error(message: str) -> StatusError:
    """Make the error for one of etcd's error texts, with the gRPC code that etcd gives it."""
    return StatusError(_CODE_OF_TEXT[message], message)


def status_of(error: BaseException, path: str = "") -> StatusError:
    """Translate an exception to the gRPC status of a call to the method at `path`."""
    status = _status_of(error)
    if status.message in _AUTH_REFUSALS:
        if path in _ADMIN_METHODS:
            text = status.message.replace("etcdserver:", "auth:", 1)
            return StatusError(Code.UNKNOWN, text)
        if path.startswith(("/v3lockpb.", "/v3electionpb.")):
            return StatusError(Code.UNKNOWN, status.message)
    return status


def _status_of(error: BaseException) -> StatusError:
    if isinstance(error, StatusError):
        return error
    if not isinstance(error, CoordinatorError):
        return StatusError(Code.INTERNAL, "the member failed to serve the request")
    if error.message == auth.OLD_REVISION:
        # A password change invalidates etcd's tokens; this error makes its clients log in again.
        return etcd_error(auth.INVALID_TOKEN)
    if isinstance(error, errors.NoSpace) and error.details.get("limit") in ("namespace", "prefix"):
        # etcd's text would tell operators and their tools that the whole cluster is full.
        return StatusError(Code.RESOURCE_EXHAUSTED, error.message)
    if error.message.startswith((auth.PERMISSION_DENIED, f"{DENIED}: ")):
        return etcd_error(auth.PERMISSION_DENIED)  # Without the name of the permission.
    code_of_text = _CODE_OF_TEXT.get(error.message)
    if code_of_text is not None:
        return StatusError(code_of_text, error.message)
    for kind, code, text in _STATUS_OF_CLASS:
        if isinstance(error, kind):
            return StatusError(code, text or error.message)
    return StatusError(Code.UNKNOWN, error.message)
