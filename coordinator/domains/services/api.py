"""The API of services: request checks, operations and HTTP routes."""

from __future__ import annotations

import re
from collections.abc import Callable

import msgspec

from coordinator.api.changes import ChangeSource
from coordinator.api.checks import NAMES, check_between, check_name
from coordinator.api.connection import Connection
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import (
    check_bytes,
    check_choice,
    check_count,
    check_session,
    invalid,
)
from coordinator.api.http.routes import HISTORY_ERRORS
from coordinator.api.login.caller import Caller
from coordinator.api.reading import KeyRange
from coordinator.api.registry import Change, ListQuery, Live, chosen_id
from coordinator.api.route import Route, StreamPosition
from coordinator.api.session_quota import admit_record
from coordinator.domains.services import heartbeats, history, model, targets
from coordinator.domains.services.commands import DOMAIN
from coordinator.domains.services.events import EVENTS
from coordinator.domains.services.networks import is_ip, networks_of
from coordinator.domains.services.probe_options import check_probe_options
from coordinator.domains.services.probing import Prober
from coordinator.domains.services.totals import ServiceTally
from coordinator.node.node import Node
from coordinator.state.keyspace import SYSTEM
from coordinator_sdk import errors
from coordinator_sdk.protocol.kv import Watch
from coordinator_sdk.protocol.services import (
    CRITICAL,
    DRAINING,
    GRPC,
    HTTP,
    PASSING,
    PROBES,
    STATUSES,
    WARNING,
    DepartedServiceList,
    Probe,
    ServiceDeregister,
    ServiceDiscover,
    ServiceHistory,
    ServiceList,
    ServiceRegister,
    ServiceSetStatus,
    ServiceSnapshot,
    ServiceWatch,
    StatusReport,
)

PORT_MAX = 65_535
WEIGHT_MAX = 65_535
TAGS_MAX = 64
METADATA_MAX = 64
INCARNATIONS_MAX = 64
LABEL_BYTES_MAX = 256
"""Longest tag, and longest value of a field in `LABELS`."""
LABELS = [
    field.name
    for field in msgspec.structs.fields(ServiceRegister)
    if field.type is str and field.name not in (*NAMES, "status")
]
"""The free-text fields of a registration, such as its zone."""
METADATA_VALUE_BYTES_MAX = 1024
PROBE_TARGET_BYTES_MAX = 120
PROBE_EVERY_MS = range(1000, 86_400_001)
PROBE_FAILURES_MAX = 1000


def _check_register(request: ServiceRegister) -> None:
    if not request.permanent:
        check_session(request)
    elif request.session or request.renews:
        raise invalid("session", "must be 0 for a permanent instance")
    _check_report(request.report)
    check_count("incarnation", request.incarnation, INCARNATIONS_MAX, "of them")
    for index, incarnation in enumerate(request.incarnation):
        _check_label(f"incarnation[{index}]", incarnation)
    check_between("port", request.port, 0, PORT_MAX)
    check_between("weight", request.weight, 0, WEIGHT_MAX)
    for field in LABELS:
        _check_label(field, getattr(request, field), may_be_empty=True)
    _check_address(request.address)
    _check_tags(request.tags)
    for index, tag in enumerate(request.tags):
        if tag.startswith("!"):
            raise invalid(
                f"tags[{index}]", "must not start with '!', which excludes a tag in a query"
            )
    _check_metadata(request.metadata)
    check_choice("status", request.status, STATUSES)
    if request.probe is not None:
        _check_probe(request, request.probe)
    if request.probe_options is not None:
        check_probe_options(request.probe, request.probe_options)


def _check_probe(request: ServiceRegister, probe: Probe) -> None:
    if not (is_ip(request.address) or re.fullmatch(r"[A-Za-z0-9_][\w.-]*", request.address, re.A)):
        raise invalid(
            "address",
            (f"{request.address!r} can't be probed: an IP address or the name of a host"),
        )
    if not request.port:
        raise invalid("port", "required for an instance with a probe")
    check_choice("probe.kind", probe.kind, PROBES)
    pattern, rule = {
        HTTP: (
            r"/[!-~]*",
            "must be a path that begins with /, without spaces, escaped as in a URL",
        ),
        GRPC: (r"[\w.]*", "must be the name of a gRPC service, or empty for the whole server"),
    }.get(probe.kind, ("", "must be empty for a tcp probe"))
    is_long = len(probe.target) > PROBE_TARGET_BYTES_MAX
    if is_long or not re.fullmatch(pattern, probe.target, re.A):
        rule = f"at most {PROBE_TARGET_BYTES_MAX} characters" if is_long else rule
        raise invalid("probe.target", rule)
    if probe.every_ms not in PROBE_EVERY_MS:
        raise invalid("probe.every_ms", "must be from 1 second to 1 day")
    check_between("probe.failures", probe.failures, 1, PROBE_FAILURES_MAX)


def _admit_register(connection: Connection, id: int, request: ServiceRegister) -> None:
    """Check that the probe is allowed, and that the user may have one more instance.

    Raises:
        InvalidRequest: The operator does not allow the probe.
        Exhausted: The user's limit is reached.
    """
    if request.probe is not None:
        networks = networks_of(connection.node.config.probe_networks)
        is_name = bool(networks) and not is_ip(request.address)  # Resolved at each probe.
        if not is_name and (refusal := networks.refusal(request.address)):
            raise invalid("probe", refusal)
    admit_record(connection, id, request)


def _check_label(field: str, label: str, may_be_empty: bool = False) -> None:
    if not label and not may_be_empty:
        raise invalid(field, "must not be empty")
    check_bytes(field, label, LABEL_BYTES_MAX)
    if not label.isprintable():
        raise invalid(field, "must contain only printable characters")


def _check_address(address: str) -> None:
    """Refuse an address that names no host; URLs, paths and host:port are accepted as they are."""
    if address.isdigit() or address.startswith(":") and not is_ip(address) or " " in address:
        raise invalid(
            "address", f"{address!r} is not a host such as 10.0.0.5; the port has its own field"
        )


def _check_tags(tags: list[str]) -> None:
    check_count("tags", tags, TAGS_MAX, "of them")
    for index, tag in enumerate(tags):
        _check_label(f"tags[{index}]", tag)


def _check_metadata(metadata: dict[str, str]) -> None:
    check_count("metadata", metadata, METADATA_MAX, "entries")
    for key, value in metadata.items():
        check_bytes(f"metadata.{key}", value, METADATA_VALUE_BYTES_MAX)


def _check_report(report: StatusReport | None) -> None:
    if report is not None:
        check_choice("report.status", report.status, STATUSES)
        check_choice("report.check", report.check, (PASSING, WARNING, CRITICAL))


def _check_set_status(request: ServiceSetStatus) -> None:
    check_choice("status", request.status, (PASSING, DRAINING) if request.host_drain else STATUSES)
    _check_report(request.report)
    if request.report is not None and not request.session:
        raise invalid("report", "requires the session of the instance")
    if request.host_drain and request.session:
        raise invalid("host_drain", "is for operators, and cannot be set with a session")


def _check_discover(request: ServiceDiscover) -> None:
    _check_tags(request.tags)
    _check_metadata(request.metadata)
    for index, status in enumerate(request.statuses):
        if status != model.ANY_STATUS:
            check_choice(f"statuses[{index}]", status, STATUSES)
    try:
        model.version_filter(request.version)
    except ValueError as error:
        raise invalid("version", str(error)) from None


def _check_history(request: ServiceHistory) -> None:
    check_count("instances", request.instances, history.INSTANCES_MAX)
    for index, instance in enumerate(request.instances):
        check_name(f"instances[{index}]", instance)


def _name_instance(request: ServiceRegister, caller: Caller, id: int) -> None:
    if not request.instance:
        request.instance = f"{chosen_id(caller, id):016x}"


def _discover_ranges(request: ServiceDiscover) -> list[KeyRange]:
    return [model.instances(request.namespace, request.service)]


def _list_ranges(request: ServiceList) -> list[KeyRange]:
    return [model.instances_by_prefix(request.namespace, request.prefix)]


def _watch(request: ServiceWatch, start_revision: int) -> Watch:
    start, end = model.instances(request.namespace, request.service, request.instance)
    return Watch(start, end, start_revision, prev_kv=True, space=SYSTEM)


def _duty(node: Node) -> Callable[[], None]:
    networks = networks_of(node.config.probe_networks)
    if not networks:
        return Prober(node, None).tick
    from coordinator.domains.services.dialing import Dialer

    return Prober(node, Dialer(networks).ask).tick


API = DomainApi(
    DOMAIN,
    {
        ServiceRegister: Change(
            _check_register,
            _name_instance,
            admit=_admit_register,
            route=Route(
                "POST /services/{service:path}/instances",
                "Register an instance, or replace its registration",
                raises=(errors.SessionNotFound,),
                example={
                    "session": "0000000000000a1b",
                    "instance": "orders-1",
                    "address": "10.0.0.5",
                    "port": 8080,
                    "tags": ["blue"],
                },
                descriptions={
                    "instance": "Id of the instance; generated if omitted.",
                    "permanent": "Keep it until it is removed; `session` must then be 0.",
                },
            ),
        ),
        ServiceDeregister: Change(
            route=Route(
                "DELETE /services/{service:path}/instances/{instance}", "Remove an instance"
            )
        ),
        ServiceSetStatus: Change(
            _check_set_status,
            route=Route(
                "PUT /services/{service:path}/instances/{instance}/status",
                "Set the status of an instance",
                raises=(errors.NotFound,),
                example={"status": "maintenance", "reason": "kernel update"},
                descriptions={
                    "session": (
                        "A service that reports its own status must send its session. Without a "
                        "session, the request counts as an operator's and can end maintenance."
                    ),
                },
            ),
        ),
        ServiceDiscover: ListQuery(
            model.discover,
            _check_discover,
            _discover_ranges,
            is_cached=True,
            route=Route(
                "GET /services/{service:path}/instances",
                "Discover the instances of a service",
                descriptions={
                    "tags": "Tags that an instance must all have; `!tag` excludes a tag.",
                    "metadata": "Required metadata as `key=value`; may be repeated.",
                    "version": "One version, or comparisons such as `>=2,<3`.",
                    "statuses": "Statuses to include; default `passing`, `warning`; `*` for all.",
                },
            ),
            named_by="instance",
        ),
        ServiceList: ListQuery(
            model.summaries,
            ranges=_list_ranges,
            is_cached=True,
            route=Route("GET /services", "List the services, with instance counts by status"),
            named_by="service",
        ),
        ServiceHistory: Live(
            history.serve_history,
            _check_history,
            fresh=True,
            route=Route(
                "GET /services/{service:path}/history",
                "Read the status history of a service's instances",
                descriptions={"instances": "Instance ids; by default, those that changed last."},
            ),
        ),
        DepartedServiceList: Live(
            history.serve_departed,
            fresh=True,
            route=Route(
                "GET /services/departed",
                "List the services whose last instance left within the last hour",
            ),
        ),
        ServiceWatch: Live(
            ChangeSource(
                "watch", model.snapshot, ServiceSnapshot, _watch, model.change, sends_progress=True
            ).serve,
            fresh=True,
            route=Route(
                "GET /services/watch",
                "Stream the instances of one or all services",
                raises=HISTORY_ERRORS,
                descriptions={
                    "service": "Service to watch; all services of the namespace if omitted.",
                    "start_revision": "Resume after this revision; default: the current state.",
                },
                position=StreamPosition,
            ),
        ),
    },
    _duty,
    (targets.router, heartbeats.router),
    tallies=(ServiceTally,),
    searchable_kinds=("instance",),
    events=EVENTS,
)
