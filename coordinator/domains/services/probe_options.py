"""Validates the options of a probe."""

from __future__ import annotations

import re
from typing import Final

from coordinator.api.checks import check_between
from coordinator.api.field_rules import check_count, invalid
from coordinator.api.item_limits import PROBE_HEADERS_MAX
from coordinator_sdk.protocol.services import HTTP, Probe, ProbeOptions

SUCCESSES_MAX: Final = 1000
HEADER_BYTES_MAX: Final = 4096
"""The limit for the names and values of all headers together."""
RESERVED_HEADERS: Final = frozenset(
    {"connection", "content-length", "expect", "te", "transfer-encoding", "upgrade"}
)
"""These would make the request something other than one GET without a body."""
_HEADER_NAME: Final = re.compile(r"[A-Za-z0-9!#$%&'*+.^_`|~-]+")
_HEADER_VALUE: Final = re.compile(r"[ -~]*")
_SERVER_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,63}(?:\.[A-Za-z0-9_-]{1,63})*")


def check_probe_options(probe: Probe | None, options: ProbeOptions) -> None:
    """Validate the options of a probe; no error repeats the value of a header.

    Raises:
        InvalidRequest: An option is invalid, or does not apply to this probe.
    """
    if probe is None:
        raise invalid("probe_options", "requires a probe")
    check_between("probe_options.successes", options.successes, 1, SUCCESSES_MAX)
    if probe.kind != HTTP and (options.tls or options.headers):
        raise invalid("probe_options", "tls and headers apply only to http probes")
    if not options.tls and (options.server_name or not options.verify):
        raise invalid("probe_options", "verify and server_name require tls")
    name = options.server_name
    if name and (len(name) > 253 or not _SERVER_NAME.fullmatch(name)):
        raise invalid("probe_options.server_name", "must be a host name")
    _check_headers(options.headers)


def _check_headers(headers: dict[str, str]) -> None:
    field = "probe_options.headers"
    check_count(field, headers, PROBE_HEADERS_MAX, "entries")
    if sum(len(name) + len(value) for name, value in headers.items()) > HEADER_BYTES_MAX:
        raise invalid(field, f"must be at most {HEADER_BYTES_MAX} bytes in total")
    for name, value in headers.items():
        if not _HEADER_NAME.fullmatch(name):
            raise invalid(field, "a header name must be an HTTP token, such as X-Api-Key")
        if name.lower() in RESERVED_HEADERS:
            raise invalid(field, f"the header {name} cannot be set")
        if not _HEADER_VALUE.fullmatch(value):
            raise invalid(field, f"the value of {name} must be printable ASCII")
