"""The errors and exit codes of coordctl, and how errors of the SDK map to them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.wire.etcd_texts import LEASE_NOT_FOUND
from coordinator_sdk import ConnectFailed, InvalidRequest, PermissionDenied, Unauthenticated
from coordinator_sdk.protocol.auth import AUTH_FAILED, INVALID_TOKEN, ROOT_USER_MISSING

if TYPE_CHECKING:
    from collections.abc import Sequence

ERROR = 1
BAD_CONNECTION = 2
BAD_INPUT = 3
UNSUPPORTED = 4
BAD_ARGUMENTS = 128

REFUSALS = (Unauthenticated, PermissionDenied)
"""Errors about the caller, which say nothing about the health of the cluster."""

_FLAGS = {"tls.ca": "--cacert", "tls.cert": "--cert", "tls.key": "--key"}
SDK_ADVICE = (
    ("set COORDINATOR_ENDPOINTS or pass its URL to the client", "give --endpoints"),
    ("Reads with serializable=True", "Reads with --consistency=s"),
    ("pass tls=TLS(cert=..., key=...)", "give --cert and --key"),
    (", tls=TLS(cert=..., key=...)", ", --cert and --key"),
    (", given as tls=TLS(cert=...)", ", given as --cert"),
    (" as tls=TLS(ca=...)", " as --cacert"),
    (", or pass tls=TLS(server_name=...)", ""),
    (
        "is encrypted: pass its password as tls=TLS(password=...)",
        "is encrypted: decrypt it with `openssl pkey -in FILE -out NEW_FILE`",
    ),
)
"""Advice in the SDK's error messages, verbatim, and its equivalent for coordctl."""
_ETCD_HINTS = {
    LEASE_NOT_FOUND: (
        "the lease has expired or never existed: `coordctl lease grant SECONDS` prints a new ID"
    ),
    ROOT_USER_MISSING: "create it first with `coordctl user add root`",
}
"""The fixes that etcd's error texts do not name."""


class CommandError(Exception):
    """A command failed; the message is printed, and the exit code returned.

    Attributes:
        status: The exit code.
        hint: Advice that is printed after the message, only on a terminal.
    """

    def __init__(self, message: str, status: int = ERROR, *, hint: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.hint = hint


class UsageError(CommandError):
    """The arguments or flags of a command are wrong."""

    def __init__(self, message: str) -> None:
        super().__init__(message, BAD_ARGUMENTS)


# ---------------------------------------------------------------- errors of the SDK


def message_of(error: Exception, words: Sequence[str] = ()) -> str:
    """Return the error message to print; for a refused login it is etcd's.

    An error about an argument names its flag, if that is among the ``words`` of the command line.
    """
    if isinstance(error, Unauthenticated) and error.details.get("reply"):
        return str(error.details["reply"])
    if isinstance(error, InvalidRequest) and (flag := _FLAGS.get(error.details.get("field", ""))):
        return str(error).replace(error.details["field"], flag, 1)
    text = str(error) or type(error).__name__
    if isinstance(error, InvalidRequest):
        field = str(error.details.get("argument") or error.details.get("field", ""))
        flag = "--" + field.replace(".", "-").replace("_", "-")
        is_given = any(word.partition("=")[0] == flag for word in words)
        if is_given and text.startswith(f"{field}: "):
            text = flag + text.removeprefix(field)
    for advice, flags in SDK_ADVICE:
        text = text.replace(advice, flags)
    return text


def status_of(error: Exception) -> int:
    """Return the exit code for an error."""
    if isinstance(error, ConnectFailed) or _is_refused_login(error):
        return BAD_CONNECTION
    is_bad_tls_file = isinstance(error, InvalidRequest) and error.details.get("field") in _FLAGS
    return BAD_ARGUMENTS if is_bad_tls_file else ERROR


def _is_refused_login(error: Exception) -> bool:
    """Return whether a credential was wrong, and not just missing."""
    refusals = (AUTH_FAILED, INVALID_TOKEN)
    return isinstance(error, Unauthenticated) and error.details.get("reply") in refusals


def awaits_auth_init(error: Exception) -> bool:
    """Return whether a member refused a client because no user can log in yet."""
    return isinstance(error, Unauthenticated) and "required but not yet enabled" in str(error)


def hint(error: Exception) -> str:
    """Suggest how to fix a refused request, for people at a terminal; empty for most errors."""
    if awaits_auth_init(error):
        return ""  # The message has the advice.
    if isinstance(error, Unauthenticated) and not _is_refused_login(error):
        return (
            "authentication is on: log in with --user NAME, or with COORDCTL_USER, "
            "COORDCTL_TOKEN or COORDCTL_API_KEY in the environment"
        )
    return _ETCD_HINTS.get(str(error), "")


def message_with_hint(error: Exception) -> str:
    """Return the message of an error, followed by its hint if it has one."""
    return "; ".join(filter(None, (message_of(error), hint(error))))
