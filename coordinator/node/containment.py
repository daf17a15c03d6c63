"""Contains unexpected exceptions, so that only storage and consensus can stop a member.

Everything else that runs in the background (leader tasks, tallies, probes, feeds, listeners)
reports its exceptions here and goes on with the next record. Each failure is logged once and then
only counted; the monitor turns the counts into findings for ``coordctl doctor`` and the dashboard.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from coordinator.wire import systemkey
from coordinator.wire.culprit import culprit_of
from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable

FAILURES_MAX: Final = 1000
"""How many distinct failures are remembered; the one that occurred longest ago is dropped first."""
TEXT_MAX: Final = 300
"""Most characters kept of an exception's text, or of a name."""

_log = logging.getLogger("coordinator.node")


class Subject(NamedTuple):
    """The object that a failure concerns, as users name it; all empty if there is none."""

    domain: str = ""
    namespace: str = ""
    name: str = ""

    @classmethod
    def of_key(cls, key: bytes) -> Subject:
        """Return the object that a system record belongs to; a malformed key is shown as it is."""
        try:
            namespace, domain, _, *rest = systemkey.unpack(key)
        except Exception:
            return cls(name=repr(key)[:TEXT_MAX] if key else "")
        texts = [part for part in rest if isinstance(part, str)]
        if not namespace and len(texts) > 1:  # An index over all namespaces points to its object.
            namespace = texts.pop(0)
        name = texts[0] if texts else "/".join(f"{part:016x}" for part in rest)
        return cls(str(domain), str(namespace), name[:TEXT_MAX])

    @classmethod
    def of_request(cls, domain: str, request: object) -> Subject:
        """Return the object that a request or command of a domain names."""
        names = (getattr(request, field, "") for field in ("topic", "pattern", "service", "name"))
        name = next(filter(None, names), "")
        return cls(domain, getattr(request, "namespace", ""), name) if domain and name else cls()

    def __str__(self) -> str:
        where = f" in namespace {self.namespace!r}" if self.namespace else ""
        return f"{self.name!r}{where}" + (f" ({self.domain})" if self.domain else "")


@dataclass(slots=True, eq=False)
class ContainedFailure:
    """An exception that was contained.

    Attributes:
        task: What failed, as the subject of a sentence.
        subject: The object that it failed for.
        reason: The exception, as text.
        retried_key: The record that the task retries for as long as it exists; empty if none.
        count: How often it has occurred.
    """

    task: str
    subject: Subject
    reason: str
    retried_key: bytes = b""
    count: int = 0

    def __str__(self) -> str:
        subject = f" for {self.subject}" if self.subject.name else ""
        return f"{self.task} failed{subject}: {self.reason}"


class Containment:
    """The failures that one member has contained."""

    def __init__(self) -> None:
        self._failures: dict[tuple[str, Subject, type[BaseException]], ContainedFailure] = {}

    @property
    def failures(self) -> list[ContainedFailure]:
        """The remembered failures, the most recent one last."""
        return list(self._failures.values())

    def report(
        self,
        task: str,
        error: BaseException,
        about: Subject | bytes = b"",
        *,
        is_retried: bool = False,
        log: logging.Logger = _log,
    ) -> None:
        """Count a failure, and log it if it is new. Never raises.

        Args:
            task: What failed, such as ``Planning a schedule``.
            error: The exception.
            about: The object, or the key of its record; by default the exception's culprit.
            is_retried: Whether the task retries the record, so that the failure is over once the
                record is gone.
            log: The logger of the task, if it has its own.
        """
        key = b"" if isinstance(about, Subject) else about or culprit_of(error)
        subject = about if isinstance(about, Subject) else Subject.of_key(key)
        identity = task, subject, type(error)
        failure = self._failures.pop(identity, None)
        if failure is None:
            failure = ContainedFailure(task, subject, _reason(error))
            log.error("%s", failure, exc_info=None if isinstance(error, InvalidRequest) else error)
            if len(self._failures) >= FAILURES_MAX:
                del self._failures[next(iter(self._failures))]
        failure.count += 1
        failure.retried_key = key if is_retried else b""
        self._failures[identity] = failure

    def call_each(self, callbacks: Iterable[Callable[..., object]], *arguments: object) -> None:
        """Call every callback, even if an earlier one raises."""
        for callback in callbacks:
            try:
                callback(*arguments)
            except Exception as error:
                name = getattr(callback, "__qualname__", type(callback).__name__)
                self.report(f"The background task {name}", error)

    def handle_loop_exception(
        self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]
    ) -> None:
        """Report what escaped from a callback or task; an event loop's exception handler."""
        error = context.get("exception")
        if error is None or isinstance(error, OSError):
            loop.default_exception_handler(context)  # A warning, or trouble with a socket.
        else:
            self.report(f"The background task {_raised_in(error)}", error)


def _reason(error: BaseException) -> str:
    """Describe an exception in one line, without control characters that a record may contain."""
    is_explained = isinstance(error, InvalidRequest)
    text = (str(error) if is_explained else f"{type(error).__name__}: {error}")[:TEXT_MAX]
    return "".join(each if each.isprintable() else " " for each in text).rstrip(": ")


def _raised_in(error: BaseException) -> str:
    """Name the outermost function of the server through which an exception has passed."""
    frame = error.__traceback__
    while frame is not None:
        if frame.tb_frame.f_globals.get("__name__", "").startswith("coordinator."):
            return frame.tb_frame.f_code.co_qualname
        frame = frame.tb_next
    return "of a library"
