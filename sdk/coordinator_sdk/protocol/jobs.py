"""Jobs: work that one process of many does, once, while the others wait for its outcome."""

from __future__ import annotations

from msgspec import Struct

from .kv import Id
from .requests import ChangeRequest, RepeatableRequest, StreamRequest
from .tickets import ChangeResult, ListGrants, Named, NamedOwner, OwnGrant, ReadGrant

RUNNING = "running"
DONE = "done"
FAILED = "failed"
PENDING = "pending"
"""Nobody runs it, and no run has left an outcome: whoever asks next runs it."""

OUTCOME_BYTES_MAX = 65_536
"""The longest outcome, as JSON."""


class JobStart(NamedOwner, ChangeRequest["JobStartResult"], tag="jobs.start"):
    """Begin to run a job, unless it is done or runs elsewhere; the answer tells which.

    Asking again with the same session and owner while that run lives gives the same token.
    ``work`` tells people what runs, such as the name of a function.
    """

    work: str = ""


class JobFinish(OwnGrant, ChangeRequest["JobResult"], tag="jobs.finish"):
    """End a run and keep what came of it, in one revision. Only the live runner may.

    With an ``error`` the run has failed. Otherwise the job is done, and ``outcome`` is JSON of up
    to 64 KiB.
    """

    outcome: bytes = b"null"
    error: str | None = None


class JobAbandon(NamedOwner, ChangeRequest["JobResult"], tag="jobs.abandon"):
    """Give a run up without an outcome; whoever asks next runs the job.

    ``token`` 0 means whichever run this session and owner have now.
    """

    token: int = 0


class JobForget(Named, ChangeRequest["JobResult"], tag="jobs.forget"):
    """Forget how the last run of a job ended, so that the job can run again.

    ``token`` 0 means whichever run was the last.
    """

    token: int = 0


class JobGet(ReadGrant, RepeatableRequest["JobInfo"], tag="jobs.get"):
    """Read a job: who runs it, and how its last run ended."""


class JobList(ListGrants, RepeatableRequest["JobListResult"], tag="jobs.list"):
    """List the jobs that run or have run, without their outcomes."""


class JobFollow(Named, StreamRequest["JobInfo"], tag="jobs.follow"):
    """Follow a job: how it stands now, and again whenever a run begins or ends."""


class JobRunner(Struct, array_like=True):
    """Who runs a job. ``token`` is the fencing token of the run."""

    token: int
    session: Id
    owner: str
    since_ms: int
    work: str = ""
    application: str = ""
    host: str = ""
    pid: int = 0


class JobRun(Struct, array_like=True):
    """A run that has ended, with its outcome as JSON or the error that ended it."""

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


class JobInfo(Struct, array_like=True):
    """A job.

    Attributes:
        namespace: Where it lives.
        name: Its name.
        state: ``running``, ``done``, ``failed``, or ``pending`` if nobody runs it and no run has
            left an outcome.
        runner: Who runs it now.
        last: The last run that ended with an outcome or an error.
    """

    namespace: str
    name: str
    state: str
    runner: JobRunner | None = None
    last: JobRun | None = None


class JobStartResult(Struct, array_like=True):
    """Answer to `JobStart`: the fencing token of the run, or 0 and how the job stands."""

    token: int
    job: JobInfo


class JobResult(ChangeResult):
    """Answer to what ends or forgets a run: the revision, and whether it changed anything."""


class JobListResult(Struct, array_like=True):
    """Answer to `JobList`."""

    jobs: list[JobInfo]
    next: str = ""
