"""The API of services: request checks, operations and HTTP routes."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from coordinator.api.changes import ChangeSource
from coordinator.api.checks import check_name
from coordinator.api.connection import Connection
from coordinator.api.domain_api import DomainApi
from coordinator.api.field_rules import (
    check_choice,
    invalid,
)
from coordinator.api.http.routes import HISTORY_ERRORS
from coordinator.api.login.caller import Caller
from coordinator.api.reading import KeyRange, read_long
from coordinator.api.registry import Change, ListQuery, Live, chosen_id
from coordinator.api.route import Route, StreamPosition
from coordinator.api.session_quota import admit_record
from coordinator.domains.services import heartbeats, history, model, targets
from coordinator.domains.services.commands import DOMAIN
from coordinator.domains.services.events import EVENTS
from coordinator.domains.services.networks import is_ip, networks_of
from coordinator.domains.services.probing import Prober
from coordinator.domains.services.registration_rules import (
    check_metadata,
    check_register,
    check_report,
    check_tags,
)
from coordinator.domains.services.totals import ServiceTally
from coordinator.node.node import Node
from coordinator.state.keyspace.records import SYSTEM
from coordinator_sdk import errors
from coordinator_sdk.protocol._filters import ANY_STATUS, version_filter
from coordinator_sdk.protocol.kv import Watch
from coordinator_sdk.protocol.services import (
    DRAINING,
    PASSING,
    STATUSES,
    DepartedServiceList,
    ServiceDeregister,
    ServiceDiscover,
    ServiceHistory,
    ServiceList,
    ServiceOwner,
    ServiceRegister,
    ServiceSetStatus,
    ServiceSnapshot,
    ServiceWatch,
    check_address,
)


def _admit_register(connection: Connection, id: int, request: ServiceRegister) -> None:
    """Check the address, that the probe is allowed, and that the user may have one more instance.

    Raises:
        InvalidRequest: Callers cannot use the address, or the operator does not allow the probe.
        Exhausted: The user's limit is reached.
    """
    # A running instance must be able to register again, whatever address it was admitted with.
    if not request.renews:
        check_address(request.address, request.port)
    if request.probe is not None:
        networks = networks_of(connection.node.config.probe_networks)
        is_name = bool(networks) and not is_ip(request.address)  # Resolved at each probe.
        if not is_name and (refusal := networks.refusal(request.address)):
            raise invalid("probe", refusal)
    admit_record(connection, id, request)


def _check_set_status(request: ServiceSetStatus) -> None:
    check_choice("status", request.status, (PASSING, DRAINING) if request.host_drain else STATUSES)
    check_report(request.report)
    if request.report is not None and not request.session:
        raise invalid("report", "requires the session that registered the instance")
    if request.host_drain and request.session:
        raise invalid(
            "host_drain", "cannot be combined with session; only an operator can drain a host"
        )


def _check_discover(request: ServiceDiscover) -> None:
    check_tags(request.tags)
    check_metadata(request.metadata)
    for index, status in enumerate(request.statuses):
        if status != ANY_STATUS:
            check_choice(f"statuses[{index}]", status, STATUSES)
    try:
        version_filter(request.version)
    except ValueError as error:
        raise invalid("version", str(error)) from None


def _check_owner(request: ServiceOwner) -> None:
    if bool(request.shards) == bool(request.leader):
        raise invalid("shards", "pass either shards and key, or leader")
    if bool(request.shards) != bool(request.key):
        raise invalid("key", "is required with shards, and does not apply to leader")


def _check_history(request: ServiceHistory) -> None:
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


async def _serve_owner(connection: Connection, id: int, request: ServiceOwner) -> None:
    owner = await read_long(connection.node, partial(model.owner, request))
    connection.answer(id, connection.node.revision, owner)


def _leader_task(node: Node) -> Callable[[], None]:
    networks = networks_of(node.config.probe_networks)
    if not networks:
        return Prober(node, None).tick
    from coordinator.domains.services.dialing import Dialer

    return Prober(node, Dialer(networks).ask).tick


API = DomainApi(
    DOMAIN,
    {
        ServiceRegister: Change(
            check_register,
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
                raises=(errors.NotFound, errors.Conflict),
                example={"status": "maintenance", "reason": "kernel update"},
                descriptions={
                    "if_operator": "Fail unless `sources.operator` of the instance has this value.",
                    "if_host": "Fail unless `sources.host` of the instance has this value.",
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
        ServiceOwner: Live(
            _serve_owner,
            _check_owner,
            fresh=True,
            route=Route(
                "GET /services/{service:path}/owner",
                "Find the instance that serves a key, or that leads an election",
                raises=(errors.NotFound,),
                descriptions={
                    "shards": "Name of the shards; requires `key`.",
                    "key": "The key whose owner is wanted.",
                    "leader": "Name of the election, instead of `shards` and `key`.",
                },
            ),
        ),
        ServiceList: ListQuery(
            model.summaries,
            ranges=_list_ranges,
            is_cached=True,
            route=Route(
                "GET /services",
                "List the services, with instance counts by status",
                descriptions={"contains": "Only services with this text in a tag or an address."},
            ),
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
    _leader_task,
    (targets.router, heartbeats.router),
    tallies=(ServiceTally,),
    searchable_kinds=("instance",),
    events=EVENTS,
)
