"""Jobs: work that one of many processes does, once, while the others wait for its outcome."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from .kv import Id
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import ChangeResult, ListGrants, Named, NamedOwner, OwnGrant, ReadGrant

RUNNING = "running"
DONE = "done"
FAILED = "failed"
PENDING = "pending"
"""The job is not running and has no outcome: the next caller runs it."""

OUTCOME_BYTES_MAX = 65_536
"""The largest outcome, as JSON."""


class JobStart(NamedOwner, ChangeRequest["JobStartResult"], tag="jobs.start"):
    """Start a run, unless the job is done or running elsewhere; the answer says which.

    Asking again with the same session and owner during that run returns the same token. ``work`` is
    a human-readable description, such as the name of a function.
    """

    work: str = ""


class JobFinish(OwnGrant, ChangeRequest["JobResult"], tag="jobs.finish"):
    """End a run and store its outcome, in one revision. Only the current runner can do this.

    With an ``error`` the run has failed. Otherwise the job is done, and ``outcome`` is JSON of up
    to 64 KiB. The outcome or error is removed after ``expire_after_ms``; with 0 it is kept.
    """

    fields_since: ClassVar = {"expire_after_ms": 6}

    outcome: bytes = b"null"
    error: str | None = None
    expire_after_ms: int = 0


class JobAbandon(NamedOwner, ChangeRequest["JobResult"], tag="jobs.abandon"):
    """Abandon a run without an outcome; the next caller runs the job.

    ``token`` 0 means the current run of this session and owner.
    """

    token: int = 0


class JobForget(Named, ChangeRequest["JobResult"], tag="jobs.forget"):
    """Delete the outcome of a job's last run, so that the job can run again.

    ``token`` 0 means the last run, whichever it was.
    """

    token: int = 0


class JobGet(ReadGrant, RepeatableRequest["JobInfo"], tag="jobs.get"):
    """Read a job: who runs it, and how its last run ended."""


class JobList(ListGrants, RepeatableRequest["JobListResult"], tag="jobs.list"):
    """List the jobs that are running or have run, without their outcomes."""


class JobFollow(Named, StreamRequest["JobInfo"], tag="jobs.follow"):
    """Stream the state of a job: now, and whenever a run starts or ends."""


class JobRunner(Struct, array_like=True):
    """The process that runs a job. ``token`` is the fencing token of the run."""

    token: int
    session: Id
    owner: str
    since_ms: int
    work: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0


class JobRun(Struct, array_like=True):
    """A run that has ended, with its outcome as JSON or the error that ended it.

    It is removed ``expire_after_ms`` after its end; with 0 it is kept.
    """

    token: int
    state: str
    started_ms: int
    ended_ms: int
    outcome: bytes = b""
    error: str = ""
    work: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0
    expire_after_ms: int = 0


class JobInfo(Struct, array_like=True):
    """A job.

    Attributes:
        namespace: Its namespace.
        name: Its name.
        state: ``running``, ``done``, ``failed``, or ``pending`` if it is not running and has no
            outcome.
        runner: The process that is running it.
        last: The last run that ended with an outcome or an error.
    """

    namespace: str
    name: str
    state: str
    runner: JobRunner | None = None
    last: JobRun | None = None


class JobStartResult(Struct, array_like=True):
    """Answer to `JobStart`: the fencing token of the run, or 0; and the job's state."""

    token: int
    job: JobInfo


class JobResult(ChangeResult):
    """Answer to finish, abandon and forget: the revision, and whether anything changed."""


class JobListResult(Struct, array_like=True):
    """Answer to `JobList`."""

    jobs: list[JobInfo]
    next: str = ""
