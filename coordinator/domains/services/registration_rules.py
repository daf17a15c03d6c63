"""Validates registrations, for members and for the agent's definition files."""

from __future__ import annotations

import re

import msgspec

from coordinator.api.checks import NAMES, check_between
from coordinator.api.field_rules import (
    check_bytes,
    check_choice,
    check_count,
    check_session,
    invalid,
)
from coordinator.api.item_limits import INCARNATIONS_MAX, METADATA_MAX, TAGS_MAX
from coordinator.domains.services.networks import is_ip
from coordinator.domains.services.probe_options import check_probe_options
from coordinator_sdk.protocol.services import (
    CRITICAL,
    GRPC,
    HTTP,
    PASSING,
    PROBES,
    STATUSES,
    WARNING,
    Probe,
    ServiceRegister,
    StatusReport,
)

PORT_MAX = 65_535
WEIGHT_MAX = 65_535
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


def check_register(request: ServiceRegister) -> None:
    """Validate the fields of a registration, or raise `InvalidRequest`."""
    if not request.permanent:
        check_session(request)
    elif request.session or request.renews:
        raise invalid("session", 'must be 0 for a permanent instance ("0000000000000000" in JSON)')
    check_report(request.report)
    check_count("incarnation", request.incarnation, INCARNATIONS_MAX)
    for index, incarnation in enumerate(request.incarnation):
        _check_label(f"incarnation[{index}]", incarnation)
    check_between("port", request.port, 0, PORT_MAX)
    check_between("weight", request.weight, 0, WEIGHT_MAX)
    for field in LABELS:
        _check_label(field, getattr(request, field), may_be_empty=True)
    _check_address(request.address)
    check_tags(request.tags)
    for index, tag in enumerate(request.tags):
        if tag.startswith("!"):
            raise invalid(
                f"tags[{index}]", "must not start with '!', which excludes a tag in a query"
            )
    check_metadata(request.metadata)
    check_choice("status", request.status, STATUSES)
    if request.probe is not None:
        _check_probe(request, request.probe)
    if request.probe_options is not None:
        check_probe_options(request.probe, request.probe_options)


def _check_probe(request: ServiceRegister, probe: Probe) -> None:
    if not (is_ip(request.address) or re.fullmatch(r"[A-Za-z0-9_][\w.-]*", request.address, re.A)):
        raise invalid(
            "address",
            (f"{request.address!r} cannot be probed: it must be an IP address or a host name"),
        )
    if not request.port:
        raise invalid("port", "required for an instance with a probe")
    check_choice("probe.kind", probe.kind, PROBES)
    pattern, rule = {
        HTTP: (
            r"/[!-~]*",
            "must be a path that begins with /, without spaces, escaped as in a URL",
        ),
        GRPC: (r"[!-.0-~]*", "must be the name of a gRPC service, or empty for the whole server"),
    }.get(probe.kind, ("", "must be empty for a tcp probe"))
    is_long = len(probe.target) > PROBE_TARGET_BYTES_MAX
    if is_long or not re.fullmatch(pattern, probe.target, re.A):
        rule = f"must be at most {PROBE_TARGET_BYTES_MAX} characters" if is_long else rule
        raise invalid("probe.target", rule)
    if probe.every_ms not in PROBE_EVERY_MS:
        raise invalid("probe.every_ms", "must be from 1 second to 1 day")
    check_between("probe.failures", probe.failures, 1, PROBE_FAILURES_MAX)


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
            "address",
            f"{address!r} must be a host name or an IP address such as 10.0.0.5; pass the port "
            "separately",
        )


def check_tags(tags: list[str]) -> None:
    """Validate the tags of a registration or a query, or raise `InvalidRequest`."""
    check_count("tags", tags, TAGS_MAX)
    for index, tag in enumerate(tags):
        _check_label(f"tags[{index}]", tag)


def check_metadata(metadata: dict[str, str]) -> None:
    """Validate the metadata of a registration or a query, or raise `InvalidRequest`."""
    check_count("metadata", metadata, METADATA_MAX, "entries")
    for key, value in metadata.items():
        check_bytes(f"metadata.{key}", value, METADATA_VALUE_BYTES_MAX)


def check_report(report: StatusReport | None) -> None:
    """Validate what a process says about itself, or raise `InvalidRequest`."""
    if report is not None:
        check_choice("report.status", report.status, STATUSES)
        check_choice("report.check", report.check, (PASSING, WARNING, CRITICAL))
