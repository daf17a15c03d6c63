"""Which URLs name a service, and when a failed request is sent to another instance."""

from __future__ import annotations

import enum
import socket
from typing import TYPE_CHECKING, Final, Self, TypeVar
from urllib.parse import urlsplit

from .._base.targets import MISDIRECTED, header_of
from .._connection.clock import now
from ..errors import Misdirected, NoInstance

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from ..picker import Pick, Picker
    from ..protocol._owners import Target

T = TypeVar("T")

TRIES_MAX: Final = 5
"""The maximum number of instances to try for one request."""
SAFE_METHODS: Final = frozenset({"GET", "HEAD", "OPTIONS", "TRACE"})
"""Methods that change nothing, so that a request may be repeated."""
KEEP_ALIVE_SECONDS: Final = 4.0
"""How long an idle connection is reused. uvicorn, hypercorn and Node close one after 5 s, and a
request that is sent at that moment fails."""
PICK_AGAIN_SECONDS: Final = 0.01
"""The pause while a picker finds out why the last instances left, or waits for an owner."""
SAME_OWNER_SECONDS_MAX: Final = 1.0
"""The longest pause before an owner that has refused or failed is tried again."""


def is_service_name(host: str) -> bool:
    """Return whether the host of a URL names a service, provided that the URL has no port."""
    return bool(host) and "." not in host and ":" not in host and host != "localhost"


def explain_host(error: Exception, host: str, port: int | None) -> None:
    """Add a note to a failed connection whose URL may have been meant to name a service."""
    if port and is_service_name(host):
        error.add_note(f"To call the service {host!r}, omit the port from the URL.")
    elif not port and "." in host and _is_unresolved(error):
        error.add_note(
            f"A host with a dot is looked up in DNS. If {host!r} is a service, register it under a "
            f"name without dots, such as {host.replace('.', '-')!r}."
        )


def _is_unresolved(error: BaseException | None) -> bool:
    """Return whether an error goes back to a failed DNS lookup."""
    while error is not None and not isinstance(error, socket.gaierror):
        error = error.__context__
    return error is not None


class Failure(enum.Flag):
    """What is known about a failed attempt, whichever library made it."""

    OTHER = 0
    LOCAL = enum.auto()
    """The caller is at fault, and not the instance."""
    UNSENT = enum.auto()
    """There was no connection, so the instance has not seen the request."""
    TIMEOUT = enum.auto()
    DROPPED = enum.auto()
    """An established connection broke."""


class Attempts:
    """The attempts of one request at successive instances; an exception ends the current pick.

    Args:
        picker: Chooses the instances.
        method: The request's method.
        is_replayable: Whether its body can be sent twice.
        timeout: How many seconds it may wait for the instances to be known; None for no limit.
        target: What it is addressed to, if anything. It then waits for an owner within ``timeout``.

    Attributes:
        has_timed_out: Whether any attempt has timed out.
    """

    def __init__(
        self,
        picker: Picker,
        method: str,
        *,
        is_replayable: bool,
        timeout: float | None,
        target: Target | None = None,
    ) -> None:
        self.has_timed_out = False
        self._timeout = timeout
        self._waiting_since = None if target is None else now()
        self._target, self._is_replayable = target, is_replayable
        self._avoided_until: dict[str, float] = {}
        """When each owner in `_tried` may be tried again."""
        self._picker = picker
        self._is_repeatable = is_replayable and method in SAFE_METHODS
        self._tried: dict[str, str] = {}
        self._dropped_once: set[str] = set()
        """Instances that dropped a connection once, which may just have been an idle one."""
        self._pick: Pick | None = None
        self._is_refused = False

    def next(self, address: Callable[[str, int | None], T]) -> T | None:
        """Return the request for the next instance; None if the instances are not known yet.

        Args:
            address: Builds the request for a host and a port, or raises `ValueError`.

        Raises:
            NoInstance: No instance is left.
        """
        if self._is_refused and not self._is_replayable:
            raise NoInstance(
                f"{self._target} has changed, and a streamed body cannot be sent again: nothing "
                "was processed, so repeat the call, or pass the body as bytes"
            )
        while True:
            self._pick = pick = self._choose()
            if pick is None:
                self._check_timeout()
                return None
            try:
                parts = urlsplit(f"//{pick.host}")
                if parts.path or not parts.hostname:
                    raise ValueError(pick.host)
                return address(parts.hostname, parts.port)
            except ValueError:
                pick.end(is_error=None)
                self._pass_over(
                    "has an address that is not a host name or IP address "
                    "(register the host and the port separately)"
                )

    def _choose(self) -> Pick | None:
        if self._target is None:
            return self._picker._pick_if_known(self._tried)
        if self._tried and self._is_late():
            # Connecting to a dead host takes the whole timeout, so its successor still gets a try.
            return self._picker._pick_owner(self._target, self._tried)
        avoided = [id for id, until in self._avoided_until.items() if until > now()]
        return self._picker._pick_owner(self._target, avoided)

    def _pass_over(self, reason: str) -> None:
        """Avoid the current instance; an owner only for as long as the call has taken so far."""
        assert self._pick is not None
        instance = self._pick.instance.instance
        self._tried[instance] = reason
        if self._target is not None:
            waited = now() - (self._waiting_since or 0) + PICK_AGAIN_SECONDS
            self._avoided_until[instance] = now() + min(waited, SAME_OWNER_SECONDS_MAX)

    def _is_late(self) -> bool:
        if self._waiting_since is None:
            self._waiting_since = now()
        return self._timeout is not None and now() - self._waiting_since >= self._timeout

    def _check_timeout(self) -> None:
        if self._is_late():
            self.has_timed_out = True
            if self._target is not None:
                raise self._picker._no_owner_error(self._target, self._tried)
            raise self._picker._not_known_error()

    def may_retry(self, error: Exception, failure: Failure) -> bool:
        """Record a failed attempt, and return whether the request may be sent again."""
        assert self._pick is not None
        instance = self._pick.instance.instance
        self.has_timed_out |= Failure.TIMEOUT in failure
        if Failure.UNSENT in failure:
            self._picker._record_unreachable(self._pick.instance)
        # After a timeout the instance may still be working: repeating would multiply the load.
        may_repeat = self._is_repeatable and Failure.TIMEOUT not in failure
        if may_repeat and Failure.DROPPED in failure and instance not in self._dropped_once:
            # A server may close an idle connection just as it is reused.
            self._dropped_once.add(instance)
            self._pick.end(is_error=None)
            return True
        self._pick.end(is_error=None if Failure.LOCAL in failure else True)
        self._pass_over(f"did not answer ({str(error) or type(error).__name__})")
        if Failure.LOCAL in failure or len(self._tried) >= TRIES_MAX:
            return False
        return may_repeat or Failure.UNSENT in failure

    def is_misdirected(self, status: int, headers: Mapping[str, str]) -> bool:
        """Return whether the route has refused this request's target, and if so end the attempt."""
        if self._target is None or status != Misdirected.http_status:
            return False
        if headers.get(MISDIRECTED) != header_of(self._target):
            return False
        assert self._pick is not None
        self._pick.end(is_error=None)
        self._pass_over("has refused the request as misdirected")
        self._is_refused = True
        return True

    def answered(self, status: int) -> tuple[Pick, bool]:
        """Record the head of a response.

        Returns:
            The pick, for the caller to end with the body, and whether the status is an error of the
            instance.
        """
        assert self._pick is not None
        self._pick._record_response()
        if status < 400:
            self._pick._record_success()
        return self._pick, status >= 500

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if error is None or self._pick is None:
            return
        if isinstance(error, Exception):
            self._pick.end(is_error=None)
        else:
            self._pick._abandon()
