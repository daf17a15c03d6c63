"""Read and validate Consul's JSON service definition files."""

from __future__ import annotations

import json
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from coordinator.api.checks import check_name
from coordinator.compat.consul_agent.definitions import (
    parse_added_check,
    parse_service,
    with_checks,
)
from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.fields import Fields
from coordinator.compat.consul_agent.instances import registration_of
from coordinator.domains.services.registration_rules import check_register
from coordinator_sdk.errors import InvalidRequest

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.compat.consul_agent.definitions import ServiceDefinition
    from coordinator.compat.consul_agent.settings import Settings

FILE_BYTES_MAX: Final = 4 << 20


class FileService(NamedTuple):
    """A service, and the file and the field that define it."""

    origin: str
    definition: ServiceDefinition


def read_definitions(settings: Settings) -> dict[str, FileService]:
    """Return the services in the configuration directories, by id.

    Raises:
        Refusal: A file cannot be honored; the message names it and the field.
    """
    services: dict[str, FileService] = {}
    checks: list[tuple[str, object]] = []
    for path in (path for directory in settings.config_dirs for path in _files_in(directory)):
        with _reading(str(path)):
            fields = Fields(_decode(path), "a definition file")
            entries = list(_take_entries(path, fields, "service"))
            checks += _take_entries(path, fields, "check")
            fields.refuse_rest()
        for origin, value in entries:
            with _reading(origin):
                service = parse_service(value, is_file=True)
                _check_cluster_rules(settings, service)
                if other := services.get(service.id):
                    raise Refusal(f"ID: {service.id!r} is also defined in {other.origin}")
                services[service.id] = FileService(origin, service)
    for origin, value in checks:
        with _reading(origin):
            _add_check(services, value)
    return services


@contextmanager
def _reading(origin: str) -> Iterator[None]:
    try:
        yield
    except (Refusal, InvalidRequest, OSError) as error:
        # A file's name need not be valid UTF-8.
        raise Refusal(f"{origin}: {error}".encode(errors="replace").decode()) from None


def _files_in(directory: str) -> list[Path]:
    """Return the files that Consul would read; it skips subdirectories and other extensions."""
    with _reading(f"--config-dir {directory}"):
        paths = sorted(Path(directory).iterdir())
        return [p for p in paths if p.suffix.lower() in (".json", ".hcl") and not p.is_dir()]


def _decode(path: Path) -> object:
    if path.suffix.lower() == ".hcl":
        raise Refusal("HCL is not supported: write the definition in JSON, in a .json file")
    if path.stat().st_size > FILE_BYTES_MAX or not path.is_file():
        raise Refusal(f"expected a regular file of at most {FILE_BYTES_MAX >> 20} MiB")
    try:
        # Unlike msgspec, this accepts byte order marks and UTF-16, and names the line of an error.
        document = json.loads(path.read_bytes() or "{}", object_pairs_hook=_without_duplicates)
        json.dumps(document, ensure_ascii=False).encode()  # Lone surrogates cannot be stored.
    except UnicodeError as error:
        raise Refusal(f"the text is not valid UTF-8: {error}") from None
    except (ValueError, RecursionError) as error:
        raise Refusal(f"not valid JSON: {error}") from None
    return document


def _without_duplicates(pairs: list[tuple[str, object]]) -> dict[str, object]:
    fields: dict[str, object] = {}
    for name, value in pairs:
        if name in fields:
            raise Refusal(f"the field {name[:50]!r} appears twice")
        fields[name] = value
    return fields


def _take_entries(path: Path, fields: Fields, kind: str) -> Iterator[tuple[str, object]]:
    """Yield the definitions under the singular and the plural of a name, with their origins."""
    for name in (f"{kind}s", kind):
        value = fields.take(name, object, [])
        if isinstance(value, list):
            yield from ((f"{path}: {name}[{index}]", item) for index, item in enumerate(value))
        else:
            yield f"{path}: {name}", value


def _check_cluster_rules(settings: Settings, service: ServiceDefinition) -> None:
    """Refuse now what the cluster would refuse later, since it may be unreachable."""
    request = registration_of(settings, service, session=1)
    check_name("Name", request.service)
    check_name("ID", request.instance)
    check_register(request)


def _add_check(services: dict[str, FileService], value: object) -> None:
    id, check = parse_added_check(value, is_file=True)
    if id not in services:
        raise Refusal(f"service_id: no file defines a service with the id {id!r}")
    origin, service = services[id]
    if any(other.id == check.id for other in service.checks):
        raise Refusal(f"ID: the check {check.id!r} is defined twice")
    services[id] = FileService(origin, with_checks(service, service.checks, [check]))
