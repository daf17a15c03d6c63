"""Services: instances that live as long as their session."""

from __future__ import annotations

from typing import ClassVar

from msgspec import Struct

from .kv import Id
from .requests import ChangeRequest, RepeatableRequest, StreamRequest, tagged_requests
from .tickets import ChangeResult, ListGrants

PASSING = "passing"
WARNING = "warning"
CRITICAL = "critical"
DRAINING = "draining"
MAINTENANCE = "maintenance"
ONE_INSTANCE = "one-instance"
"""Feature of members that support `ServiceWatch.instance`."""
PROGRESS = "progress"
"""Feature of members whose service watches report their progress."""
PROBING = "probing"
"""Feature of members that support `ServiceRegister.probe`."""
STATUSES = (PASSING, WARNING, CRITICAL, DRAINING, MAINTENANCE)


HTTP, TCP, GRPC = "http", "tcp", "grpc"
PROBES = (HTTP, TCP, GRPC)


class Probe(Struct, array_like=True, gc=False):
    """A health check that the cluster runs against an instance.

    ``kind`` is ``http``, ``tcp`` or ``grpc``. ``target`` is a path, or the name of a gRPC service.
    After ``failures`` consecutive failures the instance is ``critical``.
    """

    kind: str
    target: str = ""
    every_ms: int = 10_000
    failures: int = 3


class Instance(Struct, array_like=True, gc=False):
    """One instance of a service. ``revision`` is that of its last change.

    ``status_after_probe`` is the status that it returns to once its probe passes; empty unless the
    probe is failing.
    """

    # gc=False: it can't be part of a cycle, and lists of thousands are cheaper untracked.

    namespace: str
    service: str
    instance: str
    session: Id
    address: str = ""
    port: int = 0
    tags: list[str] = []
    metadata: dict[str, str] = {}
    zone: str = ""
    version: str = ""
    weight: int = 1
    status: str = PASSING
    status_reason: str = ""
    registered_ms: int = 0
    revision: int = 0
    probe: Probe | None = None
    status_after_probe: str = ""


class ServiceRegister(ChangeRequest["ServiceRegisterResult"], tag="services.register"):
    """Register an instance, or replace its registration.

    The instance is removed when its session ends. An empty ``instance`` lets the server name it.
    ``renews`` is the session of the previous registration: if another process has taken over the
    instance since, it is left alone.

    With ``probe`` the cluster checks the instance itself. An instance registered as ``critical``
    then gets traffic once the probe passes.
    """

    fields_since: ClassVar = {"probe": 4}

    namespace: str
    service: str
    session: Id
    instance: str = ""
    address: str = ""
    port: int = 0
    tags: list[str] = []
    metadata: dict[str, str] = {}
    zone: str = ""
    version: str = ""
    weight: int = 1
    status: str = PASSING
    renews: Id = 0
    probe: Probe | None = None


class ServiceDeregister(ChangeRequest["ServiceResult"], tag="services.deregister"):
    """Remove an instance; with ``session``, only if it is attached to that session."""

    namespace: str
    service: str
    instance: str
    session: Id = 0


class ServiceSetStatus(ChangeRequest["ServiceResult"], tag="services.set_status"):
    """Set the status of an instance.

    With ``session`` the caller is the instance's own process, and the instance must be attached to
    that session. Without it the caller is an operator, whose ``maintenance`` stays until an
    operator sets another status.
    """

    namespace: str
    service: str
    instance: str
    status: str
    reason: str = ""
    session: Id = 0


class ServiceDiscover(RepeatableRequest["ServiceDiscoverResult"], tag="services.discover"):
    """List instances of a service.

    By default those that can take traffic, that is ``passing`` and ``warning``;
    ``statuses`` names others, ``["*"]`` all. All of ``tags`` must be present. ``revision``
    asks for a past state; ``limit`` and ``page`` are as in `ListGrants`.
    """

    namespace: str
    service: str
    tags: list[str] = []
    metadata: dict[str, str] = {}
    zone: str = ""
    version: str = ""
    statuses: list[str] = []
    revision: int = 0
    serializable: bool = False
    max_staleness_ms: int = 0
    limit: int = 0
    page: str = ""


class ServiceList(ListGrants, RepeatableRequest["ServiceListResult"], tag="services.list"):
    """List the services with the number of instances by status."""


class ServiceWatch(StreamRequest["ServiceItem"], tag="services.watch"):
    """Stream the instances of a service.

    Without ``start_revision`` the first item is the current state (`ServiceSnapshot`); then
    `ServiceChange` items. ``start_revision`` resumes after that revision, without a
    snapshot. ``service`` empty means every service of the namespace;
    ``instance`` narrows a service down to one. ``credit`` counts items.
    """

    namespace: str
    service: str = ""
    start_revision: int = 0
    credit: int = 0
    instance: str = ""


class ServiceSnapshot(Struct, array_like=True, tag="snapshot"):
    """All instances at ``revision``."""

    revision: int
    instances: list[Instance]


class ServiceChange(Struct, array_like=True, tag="change"):
    """The instances that were added, changed or removed in one revision."""

    revision: int
    changed: list[Instance] = []
    removed: list[Instance] = []


ServiceItem = ServiceSnapshot | ServiceChange


class ServiceSummary(Struct, array_like=True):
    """One line of the list of services."""

    namespace: str
    service: str
    instances: int
    statuses: dict[str, int] = {}


class ServiceRegisterResult(Struct, array_like=True):
    """Answer to `ServiceRegister`."""

    revision: int
    instance: str
    created: bool = True


class ServiceResult(ChangeResult):
    """Answer to deregister and set-status."""


class ServiceDiscoverResult(Struct, array_like=True):
    """Answer to `ServiceDiscover`."""

    revision: int
    instances: list[Instance]
    next: str = ""


class ServiceListResult(Struct, array_like=True):
    """Answer to `ServiceList`."""

    services: list[ServiceSummary]
    next: str = ""


# Names of earlier releases, which programs may still use.
REQUESTS = tuple(kind for kind in tagged_requests() if kind.__module__ == __name__)
