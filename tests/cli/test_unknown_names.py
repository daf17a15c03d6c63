"""On a terminal, ``show`` follows an unknown name by a hint; scripts see no difference."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]


@pytest.fixture(autouse=True)
def _objects(server: CoordinatorProcess) -> Iterator[None]:
    """Keep a service, a lock and a consumer group with the name ``orders``."""
    with (
        Client(server.url) as client,
        client.services.register("orders"),
        client.locks.lock("orders"),
        client.topics.consume("orders", group="orders"),
    ):
        yield


@pytest.mark.parametrize(("noun", "status"), [("service", 0), ("lock", 0), ("consumer", 1)])
def test_a_misspelled_name_gets_a_hint_on_a_terminal(ctl: Ctl, noun: str, status: int) -> None:
    """The hint comes last, after the usual output or error."""
    *usual, hint = ctl.on_terminal(noun, "show", "ordres").splitlines()
    assert usual
    assert "'orders'" in hint
    piped = ctl.run(noun, "show", "ordres")
    assert piped.returncode == status
    assert "orders" not in piped.stdout + piped.stderr


def test_a_misspelled_namespace_gets_a_hint(ctl: Ctl) -> None:
    """Namespaces are listed without the read options that the other domains take."""
    assert ctl.run("namespace", "add", "billing").returncode == 0
    assert "'billing'" in ctl.on_terminal("namespace", "show", "biling").splitlines()[-1]


def test_without_a_similar_name_the_hint_names_the_listing(ctl: Ctl) -> None:
    """A prefix of a name that is in use is unknown, too."""
    assert "coordctl service ls" in ctl.on_terminal("service", "show", "o")


def test_known_names_and_json_get_no_hint(ctl: Ctl) -> None:
    """JSON output stays valid where both streams go to one terminal."""
    assert "coordctl" not in ctl.on_terminal("service", "show", "orders")
    assert json.loads(ctl.on_terminal("service", "show", "ordres", "-w", "json")) == []
