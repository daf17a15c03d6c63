"""Monitoring: current problems, and the events and metrics of the last hour."""

from __future__ import annotations

from msgspec import Struct

from .kv import Id
from .requests import RepeatableRequest

BAD = "bad"
WARNING = "warning"
INFO = "info"
"""The severity levels: harmful now, possibly harmful soon, or merely informative."""


class FindingProcess(Struct, array_like=True):
    """The process behind a problem, as its session described it.

    Attributes:
        application: Its application name.
        host: Its host name.
        pid: Its process id.
        address: The IP address from which it opened the session.
        user: The user that opened the session; empty without authentication.
    """

    application: str
    host: str
    pid: int
    address: str
    user: str


class ClusterFinding(Struct, array_like=True):
    """A current problem.

    Attributes:
        kind: For the cluster: ``no_leader``, ``not_serving``, ``slow_disk``, ``lacks_cpu``,
            ``member_lost``, ``no_space``, ``corrupt``, ``async_standby``, ``client_flood`` or
            ``task_failed``.
            For applications: ``service_unavailable``, ``service_vanished``, ``instance_crashed``,
            ``instance_flapping``, ``election_vanished``, ``election_failing``, ``lock_stuck``,
            ``subscriber_stuck``, ``consumer_stalled``, ``backlog_growing``, ``backlog_filling``,
            ``publishers_refused``, ``dead_letters``, ``history_shortened``,
            ``parts_unowned``, ``owners_vanished``,
            ``schedule_failing``, ``schedule_missed``, ``schedule_skipped``,
            ``namespace_near_quota`` or ``prefix_near_quota``.
        level: ``bad`` or ``warning``.
        found: What is wrong, in a sentence.
        advice: What to do about it.
        since_ms: Unix time at which it started; 0 if unknown.
        member: The affected member; 0 for the whole cluster.
        domain: The domain of the affected object, such as ``locks``; empty for the cluster itself.
        namespace: The namespace of that object.
        name: The object's name; empty in a finding that summarizes unlisted objects.
        command: The shell command at the end of ``advice``; may be empty.
        observer: The name of the member that observed the problem; empty before release 0.9.
        process: The process to check or restart; None if it is unknown, or if the caller may not
            read its session.
    """

    kind: str
    level: str
    found: str
    advice: str
    since_ms: int = 0
    member: Id = 0
    domain: str = ""
    namespace: str = ""
    name: str = ""
    command: str = ""
    observer: str = ""
    process: FindingProcess | None = None


class VanishedObject(Struct, array_like=True):
    """A service or an election that is empty because the last session in it has expired.

    Attributes:
        domain: ``services`` or ``elections``.
        namespace: The namespace of the object.
        name: Its name.
        last: Describes its last instance or leader.
        since_ms: Unix time of the expiry.
    """

    domain: str
    namespace: str
    name: str
    last: str
    since_ms: int


class ClusterFindings(RepeatableRequest["ClusterFindingsResult"], tag="cluster.findings"):
    """List the problems that this member currently detects; needs no leader."""


class ClusterFindingsResult(Struct, array_like=True):
    """Answer to `ClusterFindings`: the problems, worst first, and the member's Unix time.

    ``vanished`` lists services and elections for an hour from their loss, which includes the time
    before and after they are findings. It has up to 200 of each, the latest of every namespace.
    """

    findings: list[ClusterFinding]
    time_ms: int = 0
    vanished: list[VanishedObject] = []


class ClusterEvent(Struct, array_like=True):
    """An event in the cluster.

    Attributes:
        id: Increases with each event on one member.
        time_ms: Unix time of the last occurrence.
        kind: Such as ``leader``, ``member_lost``, ``lock_lost`` or ``instance_gone``.
        level: ``bad``, ``warning`` or ``info``.
        what: What happened, in a sentence.
        count: How often it occurred within a few minutes.
        first_ms: Unix time of the first occurrence.
        revision: The revision of the event; 0 if it has none.
        domain: The domain of the affected object, such as ``locks``; empty for the cluster itself.
        namespace: The namespace of that object.
        name: Its name.
        subject: The instance, holder or member that the event is about, if any; ``*`` for several.
    """

    id: int
    time_ms: int
    kind: str
    level: str
    what: str
    count: int = 1
    first_ms: int = 0
    revision: int = 0
    domain: str = ""
    namespace: str = ""
    name: str = ""
    subject: str = ""


class ClusterEvents(RepeatableRequest["ClusterEventsResult"], tag="cluster.events"):
    """Ask for the events of the last hour, as this member saw them; needs no leader.

    ``after`` selects events with a higher id. An event that recurs gets a new id, and keeps its
    ``kind``, ``namespace``, ``name``, ``subject`` and ``first_ms``.
    """

    after: int = 0


class ClusterEventsResult(Struct, array_like=True):
    """Answer to `ClusterEvents`, oldest first.

    ``since_ms`` is when this member started recording, and ``time_ms`` is its current Unix time.
    """

    events: list[ClusterEvent]
    since_ms: int = 0
    time_ms: int = 0


class ClusterMetrics(RepeatableRequest["ClusterMetricsResult"], tag="cluster.metrics"):
    """Ask for this member's metrics over the last hour; needs no leader.

    Args:
        names: The metrics to return; by default all that are recorded.
        after_ms: Only samples taken after this time.
    """

    names: list[str] = []
    after_ms: int = 0


class ClusterMetricsResult(Struct, array_like=True):
    """Answer to `ClusterMetrics`.

    ``times_ms`` are the times of the samples. ``thousandths`` maps each name to its values at those
    times, 1500 for 1.5; None where there was no value.
    """

    times_ms: list[int]
    thousandths: dict[str, list[int | None]]
