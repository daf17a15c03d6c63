"""The reference of operations, errors and formats matches the code."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.registry import Operation
from coordinator.cli.cluster.upgrade import FIRST_RELEASES
from coordinator.domains import DOMAINS, apis
from coordinator.operations import sessions
from coordinator.state.machine.machine import Machine
from coordinator.wire.command import FORMAT
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.requests import StreamRequest
from tests.releases.released import FORMATS as RELEASED
from tests.support.reference_pages import page_name
from tools import operations_page
from tools.errors_page import tree

OPERATIONS = re.compile(r"^\| `([a-z_.]+)` \| `?(.+?)`? \|", re.MULTILINE)
ERRORS = re.compile(r"^\| `([a-z_]+)` \| (\d{3}) \|", re.MULTILINE)
FORMATS = re.compile(r"^\| (\d) \| (.+) \|$", re.MULTILINE)


@pytest.fixture
def reference(repository: Path) -> str:
    """The pages of the reference, one behind the other."""
    pages = sorted((repository / "docs/reference").glob("*.md"))
    return "\n".join(page.read_text(encoding="utf-8") for page in pages)


@pytest.mark.medium
def test_the_page_of_operations_is_up_to_date() -> None:
    """The page matches the declarations; `make fix` regenerates it."""
    assert operations_page.PAGE.read_text(encoding="utf-8") == operations_page.page()


def test_every_operation_has_its_route() -> None:
    """Each request appears in a table, and those of domains beside the route that serves them."""
    operations: dict[type[Any], Operation] = dict(sessions.operations(apis()))
    for api in apis():
        operations |= api.operations
    served = {
        str(kind.__struct_config__.tag): operation.route.place.replace(":path}", "}")
        for kind, operation in operations.items()
        if operation.route is not None
    }
    page = operations_page.PAGE.read_text(encoding="utf-8")
    shown = {name: route.replace(" /v1/", " /") for name, route in OPERATIONS.findall(page)}
    assert {name: shown.get(name) for name in served} == served
    assert shown.keys() == {kind.__struct_config__.tag for kind in REQUESTS}


def test_errors_have_their_status(reference: str, repository: Path) -> None:
    """Each error that a page lists exists, and has the status listed beside it."""
    statuses = {error.code: error.http_status for error, _ in tree()}
    pages = reference + (repository / "docs/protocol.md").read_text(encoding="utf-8")
    shown = {(name, int(status)) for name, status in ERRORS.findall(pages)}
    assert len(shown) > 10
    assert shown <= statuses.items()


def test_the_protocol_names_every_stream(repository: Path) -> None:
    """The protocol page lists each request that opens a stream."""
    page = (repository / "docs/protocol.md").read_text(encoding="utf-8")
    streams = {
        str(kind.__struct_config__.tag)
        for kind in REQUESTS
        if issubclass(kind, StreamRequest) or "follow" in kind.__struct_fields__
    }
    section = page.partition("## Streams")[2].partition("\n## ")[0]
    assert streams - set(re.findall(r"`([a-z_]+\.[a-z_]+)`", section)) == set()


def test_each_format_links_to_the_domains_that_need_it(repository: Path) -> None:
    """The row of a format links to the page of each domain with a request that needs that
    format."""
    page = (repository / "docs/howto/upgrade.md").read_text(encoding="utf-8")
    releases = FORMATS.findall(page.partition("## Formats")[2])
    assert {int(number): release for number, release in releases} == FIRST_RELEASES
    changelog = (repository / "CHANGELOG.md").read_text(encoding="utf-8")
    features = changelog.partition("## Features by cluster format")[2]
    rows = {int(number): row for number, row in FORMATS.findall(features)}
    assert rows.keys() == {*RELEASED, FORMAT}
    needed = {
        (format, kind.__module__.rpartition(".")[2])
        for used, format in Machine(DOMAINS).since.items()
        for kind in [used[0] if isinstance(used, tuple) else used]
        if kind in REQUESTS
    }
    assert (3, "latches") in needed
    pages = {module: f"reference/{page_name(module)}.md" for _, module in needed}
    pages["auth"] = "howto/authentication.md"
    assert {(f, module) for f, module in needed if pages[module] not in rows[f]} == set()
