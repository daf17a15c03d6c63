"""Validate the definitions of services and checks that programs register."""

from __future__ import annotations

import logging
import re
from typing import Any, Final
from urllib.parse import urlsplit

from msgspec import Struct, json
from msgspec.structs import replace

from coordinator.compat.consul_agent.errors import Refusal, unsupported
from coordinator.compat.consul_agent.fields import Fields, is_blank
from coordinator.domains.services.registration_rules import METADATA_VALUE_BYTES_MAX
from coordinator_sdk.protocol.services import (
    CRITICAL,
    GRPC,
    HTTP,
    PASSING,
    TCP,
    WARNING,
    is_wildcard,
)

TTL: Final = "ttl"
SEVERITY: Final = {PASSING: 0, WARNING: 1, CRITICAL: 2}
"""The statuses of a check, from the best to the worst."""
RESERVED_META: Final = "agent."
"""The prefix of the metadata that agents add to their instances."""
CHECKS_MAX: Final = 32
INTERVAL_SECONDS_MIN: Final = 1.0
DEREGISTER_SECONDS_MIN: Final = 60.0
"""Consul's minimum; many programs ask for less than their own check's interval."""
DEFAULT_TIMEOUT_SECONDS: Final = 10.0
OUTPUT_CHARACTERS_MAX: Final = 4096
_TOKEN: Final = re.compile(r"[\w!#$%&'*+.^`|~-]+", re.ASCII)
_NEEDLESS_BRACKETS: Final = re.compile(r"^((?:\w+://)?(?:[^/@]*@)?)\[([\w.-]+)\]")
"""Go accepts brackets around any host, and Python only around an IPv6 address."""
logger = logging.getLogger("coordinator.agent")


class CheckDefinition(Struct, frozen=True):
    """A health check; durations are in seconds, and ``period`` is its TTL or its interval."""

    id: str
    name: str
    kind: str
    target: str
    period: float
    timeout: float
    notes: str
    initial_status: str
    deregister_after: float
    successes_before_passing: int
    failures_before_warning: int
    failures_before_critical: int
    output_max: int
    method: str
    headers: dict[str, list[str]]
    body: str
    follows_redirects: bool
    verifies_tls: bool
    tls_server_name: str


class TaggedAddress(Struct, frozen=True, rename="pascal"):
    """A further address of a service, which only clients interpret; Kratos stores URLs in it."""

    address: str
    port: int


class ServiceDefinition(Struct, frozen=True):
    """A service of this host; ``address`` is empty for the advertised one."""

    id: str
    name: str
    address: str
    port: int
    tags: list[str]
    meta: dict[str, str]
    weight: int
    warning_weight: int
    checks: list[CheckDefinition]
    tagged_addresses: dict[str, TaggedAddress] = {}


def with_checks(service: ServiceDefinition, *lists: list[CheckDefinition]) -> ServiceDefinition:
    """Return a service with these checks; of two with the same id, the later one counts."""
    return replace(service, checks=list({c.id: c for checks in lists for c in checks}.values()))


def parse_service(value: object, *, is_file: bool = False) -> ServiceDefinition:
    """Validate a service's registration, or its definition in a file.

    Raises:
        Refusal: It is invalid, or asks for something that the agent does not support.
    """
    fields = Fields(value, "a service")
    name = fields.text("Name")
    if not name:
        raise Refusal("Name: is required for a service")
    id = fields.text("ID") or name
    meta = fields.take("Meta", dict[str, str], {})
    if any(key.startswith(RESERVED_META) for key in meta):
        raise Refusal(f"Meta: keys that begin with {RESERVED_META!r} are reserved")
    weights = Fields(fields.take("Weights", dict[str, Any], {}), "the weights")
    single, listed = fields.take("Check", object, {}), fields.take("Checks", list[Any], [])
    given = [single, *listed]
    if is_file:  # Consul numbers this check last, and converters from HCL put it in a list.
        given = [*listed, *(single if isinstance(single, list) else [single])]
    given = [check for check in given if not is_blank(check)]
    checks = [
        _parse_check(
            Fields(check, "a check"),
            id,
            f"service:{id}:{number}" if len(given) > 1 else f"service:{id}",
            f"Service '{name}' check",
        )
        for number, check in enumerate(given, 1)
    ]
    if len({check.id for check in checks}) < len(checks):
        raise Refusal("Checks: each check must have a unique ID")
    service = ServiceDefinition(
        id=id,
        name=name,
        address=fields.text("Address"),
        port=fields.count("Port"),
        tags=fields.take("Tags", list[str], []),
        meta=meta,
        weight=weights.count("Passing", 1),
        warning_weight=weights.count("Warning", 1),
        checks=checks,
        tagged_addresses=_parse_tagged_addresses(fields.take("TaggedAddresses", object, {})),
    )
    if is_wildcard(service.address):
        raise Refusal(
            "Address: must not be a wildcard address; omit it to use the advertised address"
        )
    if not service.weight:
        raise Refusal("Weights: Passing must be 1 or more")
    # Even an empty object in Connect, such as a sidecar with its defaults, asks for something.
    connect = fields.take("Connect", dict[str, Any], {})
    if any(value not in (None, False) for value in connect.values()):
        raise unsupported("Connect")
    weights.refuse_rest()
    fields.refuse_rest()
    return service


def _parse_tagged_addresses(value: object) -> dict[str, TaggedAddress]:
    if is_blank(value):
        return {}
    if not isinstance(value, dict):
        raise Refusal("TaggedAddresses: expected a JSON object")
    addresses = {}
    for tag, entry in sorted(value.items()):
        fields = Fields(entry or {}, "an entry of TaggedAddresses")
        addresses[tag] = TaggedAddress(fields.text("Address"), fields.count("Port"))
        fields.refuse_rest()
    if len(json.encode(addresses)) > METADATA_VALUE_BYTES_MAX:
        raise Refusal(f"TaggedAddresses: must be at most {METADATA_VALUE_BYTES_MAX} bytes of JSON")
    return addresses


def parse_added_check(value: object, *, is_file: bool = False) -> tuple[str, CheckDefinition]:
    """Validate a check that is registered by itself; return its service's id, and the check.

    Raises:
        Refusal: It is invalid, or asks for something that the agent does not support.
    """
    fields = Fields(value, "a check")
    _refuse_script(fields)
    name, service = fields.text("Name"), fields.text("ServiceID")
    if not name and is_file:
        name = fields.text("ID")
    if not name:
        raise Refusal("Name: is required for a check")
    if not service:
        raise unsupported("node-level checks: pass a ServiceID")
    return service, _parse_check(fields, service, name, name)


def _refuse_script(fields: Fields) -> None:
    for name in ("Args", "ScriptArgs", "Script", "DockerContainerID"):
        if fields.take(name, object, None):
            raise unsupported(
                f"script checks (the field {name!r}): give the service a TTL check, and report "
                "the script's result to it, as shown in docs/extras/agent.md#script-checks"
            )


def _parse_check(
    fields: Fields, service: str, default_id: str, default_name: str
) -> CheckDefinition:
    _refuse_script(fields)
    if fields.text("ServiceID") not in ("", service):
        logger.warning("ServiceID is ignored in a check that is part of the service %r", service)
    targets = {kind: target for kind in (HTTP, TCP, GRPC) if (target := fields.text(kind.upper()))}
    ttl, interval = fields.seconds("TTL"), fields.seconds("Interval")
    kind, target = next(iter(targets.items()), (TTL, ""))
    failures = fields.count("FailuresBeforeCritical")
    output_max = fields.take("OutputMaxSize", int, 0)
    if output_max < 0:
        raise Refusal("OutputMaxSize: must not be negative")
    check_id, id = fields.text("CheckID"), fields.text("ID")
    check = CheckDefinition(
        id=check_id or id or default_id,
        name=fields.text("Name") or default_name,
        kind=kind,
        target=_NEEDLESS_BRACKETS.sub(r"\1\2", target),
        period=ttl or max(interval, INTERVAL_SECONDS_MIN),
        timeout=fields.seconds("Timeout") or DEFAULT_TIMEOUT_SECONDS,
        notes=fields.text("Notes"),
        initial_status=fields.text("Status") or CRITICAL,
        deregister_after=fields.seconds("DeregisterCriticalServiceAfter"),
        successes_before_passing=fields.count("SuccessBeforePassing"),
        failures_before_warning=fields.count("FailuresBeforeWarning") or failures,
        failures_before_critical=failures,
        output_max=min(output_max or OUTPUT_CHARACTERS_MAX, OUTPUT_CHARACTERS_MAX),
        method=fields.text("Method") or "GET",
        headers=fields.take("Header", dict[str, list[str]], {}),
        body=fields.text("Body"),
        follows_redirects=not fields.take("DisableRedirects", bool, False),
        verifies_tls=not fields.take("TLSSkipVerify", bool, False),
        tls_server_name=fields.text("TLSServerName"),
    )
    fields.refuse_rest()
    if len(targets) + bool(ttl) != 1 or bool(targets) != bool(interval):
        raise Refusal("a check needs either a TTL, or an Interval and one of HTTP, TCP and GRPC")
    _validate(check)
    return check


def _validate(check: CheckDefinition) -> None:
    if check.initial_status not in SEVERITY:
        raise Refusal("Status: expected passing, warning or critical")
    if check.failures_before_warning > check.failures_before_critical:
        raise Refusal("FailuresBeforeWarning: must not exceed FailuresBeforeCritical")
    if check.kind == TTL:
        if check.successes_before_passing > 1 or check.failures_before_critical > 1:
            logger.warning("check %r: thresholds have no effect on a TTL check", check.id)
    else:
        try:
            split_target(check.kind, check.target)
        except ValueError as error:
            raise Refusal(f"{check.kind.upper()}: {error}") from None
    if check.kind != HTTP and (check.headers or check.body or check.method != "GET"):
        logger.warning("check %r: Method, Header and Body apply only to HTTP checks", check.id)
    values = [value for values in check.headers.values() for value in values]
    if not all(map(_TOKEN.fullmatch, (check.method, *check.headers))):
        raise Refusal("Method or Header: a name contains characters that HTTP does not allow")
    if not all(value.isprintable() for value in values):
        raise Refusal("Header: values must not contain control characters")
    try:
        check.tls_server_name.encode("idna")
    except UnicodeError:
        raise Refusal("TLSServerName: expected a host name") from None


def split_target(kind: str, target: str) -> tuple[str, int]:
    """Return the host and the port that a check connects to.

    Raises:
        ValueError: The target is malformed.
    """
    try:
        url = urlsplit(target if kind == HTTP else f"//{target}")
        url.port  # noqa: B018 - raises if the port is malformed
    except ValueError:  # The error's message may quote a part of a password.
        raise ValueError("the host or the port is malformed") from None
    if kind == HTTP:
        if url.scheme not in ("http", "https") or not url.hostname:
            raise ValueError("expected a URL that begins with http:// or https://")
        return url.hostname, url.port or (443 if url.scheme == "https" else 80)
    path = "".join(target.partition("/")[1:])
    if not url.port or not re.fullmatch(r"(/[ -~]{0,120})?" if kind == GRPC else "", path):
        raise ValueError("expected host:port" + " or host:port/service" * (kind == GRPC))
    return url.hostname or "localhost", url.port
