"""Report client events to the log, to the ``on_event`` callback and to telemetry."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Iterable, Mapping
from contextvars import copy_context
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, Literal, Protocol, runtime_checkable

from .._base.spans import context_without_span
from ..errors import InvalidRequest, PermissionDenied, Unauthenticated
from .calls import contained

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

__all__ = ["ClientEvent", "EventKind", "Telemetry"]

EventKind = Literal[
    "connected",
    "disconnected",
    "unreachable",
    "refused",
    "leaderless",
    "leader_found",
    "config_changed",
    "config_refused",
    "config_defaults",
    "session_lost",
    "taken_away",
    "registered_again",
    "registration_gone",
    "check_failed",
    "check_passed",
]
_ROUTINE: frozenset[EventKind] = frozenset(
    {"connected", "disconnected", "config_changed", "registered_again", "check_passed"}
)
"""The events that are logged as information; all others are warnings."""

UNREACHABLE_SECONDS = 1.0
"""How long all endpoints must be down before a warning is logged; a restart takes less."""
LAST_EVENTS_SECONDS = 0.1
"""How long closing a client waits for ``on_event`` to handle the last events."""
PENDING_EVENTS_MAX = 1000
"""How many events are buffered for a blocked ``on_event``; the oldest are dropped."""
LISTED_MAX = 5
"""How many items a message lists; the rest are counted."""

_log = logging.getLogger("coordinator_sdk")


@dataclass(frozen=True, slots=True)
class ClientEvent:
    """Something that happened to a client, such as the loss of a session.

    Attributes:
        kind: ``connected``, ``disconnected``, ``unreachable`` (no endpoint answers), ``refused``
            (an endpoint rejects this client, or can't be trusted), ``leaderless``,
            ``leader_found``, ``config_changed``, ``config_refused`` (the latest document is
            unusable, so the previous one stays), ``config_defaults`` (the program's defaults
            apply), ``session_lost``, ``taken_away`` (a lock or other grant, while its session
            lives), ``registered_again``, ``registration_gone`` (replaced or removed by somebody
            else), ``check_failed`` or ``check_passed`` (the health check of an instance).
        message: A human-readable description; the client logs the same text.
        facts: Details by name, which are also fields of the log record.
    """

    kind: EventKind
    message: str
    facts: Mapping[str, Any] = field(default_factory=dict)


@runtime_checkable
class Telemetry(Protocol):
    """Measures what a client does; `coordinator_sdk.telemetry` has implementations."""

    def begin(self, operation: str) -> Callable[[BaseException | None], object]:
        """Start measuring an operation such as ``kv.put``.

        Returns:
            The callback for its end, which gets the error if it failed.
        """

    def note(self, event: ClientEvent) -> None:
        """Record a client event."""


class EventReporter:
    """Logs the events of one client, and passes them to its callback and telemetry.

    Args:
        on_event: Called for each event, in a separate task or thread.
        telemetry: Counts the events.

    Raises:
        InvalidRequest: ``on_event`` is not callable, or ``telemetry`` is not a list of `Telemetry`.
    """

    def __init__(
        self,
        on_event: Callable[[ClientEvent], object] | None = None,
        telemetry: Sequence[Telemetry] = (),
    ) -> None:
        if on_event is not None and not callable(on_event):
            raise InvalidRequest(
                f"on_event: expected a function, got {on_event!r}", field="on_event"
            )
        if not _is_telemetry_list(telemetry):
            raise InvalidRequest(
                "telemetry: expected a list, such as [OpenTelemetry()]", field="telemetry"
            )
        self.telemetry: tuple[Telemetry, ...] = tuple(telemetry)
        self._on_event = on_event
        self._pending: deque[ClientEvent] = deque(maxlen=PENDING_EVENTS_MAX)
        self._callback_task: asyncio.Task[None] | None = None

    @property
    def has_callback(self) -> bool:
        """Whether the program has passed ``on_event``."""
        return self._on_event is not None

    def report(self, kind: EventKind, message: str, **facts: Any) -> None:
        """Log an event at its usual level, and pass it on."""
        level = logging.INFO if kind in _ROUTINE else logging.WARNING
        self.report_at(level, kind, message, **facts)

    def report_at(self, level: int, kind: EventKind, message: str, **facts: Any) -> None:
        """Log an event at the given level, and pass it on."""
        with contained("logging an event"):
            _log.log(level, message, extra={"event": kind, **facts})
        event = ClientEvent(kind, message, facts)
        for telemetry in self.telemetry:
            call_telemetry(telemetry.note, event)
        if self._on_event is not None:
            self._schedule_callback(event)

    def _schedule_callback(self, event: ClientEvent) -> None:
        self._pending.append(event)
        loop = asyncio.get_running_loop()
        task = self._callback_task
        if task is None or task.done() or task.get_loop() is not loop:
            self._callback_task = context_without_span().run(
                loop.create_task, self._run_callback(), name="coordinator-on-event"
            )

    async def close(self) -> None:
        """Wait briefly for ``on_event``: the last events may explain why the program is ending."""
        task = self._callback_task
        if task is not None and task.get_loop() is asyncio.get_running_loop():
            await asyncio.wait([task], timeout=LAST_EVENTS_SECONDS)

    async def _run_callback(self) -> None:
        """Call ``on_event`` for each pending event, in order."""
        from .._base.work import call_function  # Most programs have no callback.

        assert self._on_event is not None
        while self._pending:
            call = partial(self._on_event, self._pending.popleft())
            try:
                await call_function(call, "coordinator-on-event")
            except Exception:
                _log.exception("the on_event callback failed")


def call_telemetry(function: Callable[..., object], *arguments: object) -> None:
    """Call a function that records telemetry, and log its exception.

    Under gevent or eventlet it runs later in a greenlet, because collectors use patched locks.
    """
    from .. import _green  # Most programs have no telemetry.

    def call() -> None:
        with contained("recording telemetry"):
            function(*arguments)

    hub = _green.program_hub()
    if hub is None:
        call()
    else:
        hub.spawn(partial(copy_context().run, call))


def _is_telemetry_list(telemetry: Any) -> bool:
    is_list = isinstance(telemetry, Iterable) and not isinstance(telemetry, Telemetry)
    return is_list and all(isinstance(each, Telemetry) for each in telemetry)


class Outage:
    """Reports an outage once, however many connection attempts fail. Pure.

    Args:
        reporter: Receives the reports.

    Attributes:
        last_errors: The last error of each endpoint during this outage.
        is_awaited: Whether the program is waiting in `connect`, which raises the errors itself.
    """

    def __init__(self, reporter: EventReporter) -> None:
        self.last_errors: dict[str, Exception] = {}
        self.is_awaited = False
        self._reporter = reporter
        self._since = 0.0
        self._url = ""
        """The endpoint that the client was connected to last."""
        self._reason = ""
        """Why that connection was lost, until that is reported."""
        self._report_connect = True
        """Whether the next successful connection is reported."""
        self._is_unreachable = False
        self._refusals: dict[str, str] = {}
        self._refusals_reported: set[str] = set()

    def begin(self, error: Exception, at: float, *, is_move: bool) -> None:
        """Record a lost connection; a deliberate move is reported only if reconnecting fails."""
        self._since = at
        self._reason = _text_of(error)
        if not is_move:
            self._report_loss()

    def add(
        self, url: str, error: Exception, at: float, urls: Sequence[str], *, is_refusal: bool
    ) -> None:
        """Record a failed attempt; ``is_refusal`` means that retrying alone will not help."""
        self.last_errors[url] = error
        self._since = self._since or at
        if is_refusal:
            text = _text_of(error)
            self._refusals[url] = text if url in text else f"{url} rejected this client: {text}"
        if self.is_awaited:
            return
        self._report_loss()
        self._report_refusals()
        is_long = at - self._since >= UNREACHABLE_SECONDS
        if isinstance(error, Unauthenticated | PermissionDenied):
            return  # The member can be reached.
        if is_long and not self._is_unreachable and self.last_errors.keys() >= set(urls):
            self._is_unreachable = self._report_connect = True
            answers = [f"{url}: {_text_of(self.last_errors[url])}" for url in urls]
            self._reporter.report(
                "unreachable",
                f"no coordinator can be reached; still trying ({_listed(answers, '; ')})",
                endpoints=[*urls],
            )

    def end(self, url: str, at: float) -> None:
        """Record a successful connection."""
        seconds = at - self._since if self._since else 0.0
        self._refusals.pop(url, None)
        self._refusals_reported.discard(url)
        self.is_awaited = False
        self._report_refusals()
        if self._report_connect:
            after = f" after {seconds:.1f} s" if self._since else ""
            # A log that shows an outage must also show its end.
            level = logging.WARNING if self._is_unreachable else logging.INFO
            self._reporter.report_at(
                level, "connected", f"connected to {url}{after}", endpoint=url, seconds=seconds
            )
        self.last_errors.clear()
        self._url = url
        self._since = 0.0
        self._reason = ""
        self._report_connect = self._is_unreachable = False

    def _report_loss(self) -> None:
        if self._reason:
            reason = self._reason
            self._reason = ""
            self._report_connect = True
            text = f"the connection to {self._url} was lost: {reason}"
            self._reporter.report("disconnected", text, endpoint=self._url, reason=reason)

    def _report_refusals(self) -> None:
        for url, text in self._refusals.items():
            if url not in self._refusals_reported:
                self._refusals_reported.add(url)
                self._reporter.report("refused", text, endpoint=url)


def describe_also_lost(titles: Sequence[str]) -> str:
    """Return a clause that lists what was lost along with a session."""
    return f", along with {_listed(titles, ', ')}" if titles else ""


def _listed(names: Sequence[str], separator: str) -> str:
    more = len(names) - LISTED_MAX
    return separator.join([*names[:LISTED_MAX], *([f"{more} more"] if more > 0 else [])])


def _text_of(error: Exception) -> str:
    if isinstance(error, ConnectionRefusedError):
        return "refuses connections"
    return str(error) or type(error).__name__
