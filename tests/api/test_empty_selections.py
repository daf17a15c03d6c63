"""Empty never means everything: no interface widens a change whose selection is empty.

A read is no part of this table, because an empty filter restricts nothing and harms nothing.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any

import httpx
import pytest
from msgspec import inspect
from msgspec.structs import replace
from websockets.sync.client import connect

from coordinator.api.http.conversion import SELECTIONS
from coordinator_sdk import Client as AsyncClient
from coordinator_sdk import InvalidRequest, NotFound, ops
from coordinator_sdk.protocol import REQUESTS
from coordinator_sdk.protocol.maintenance import AlarmDisarm
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.support.ctl import Ctl
from tests.support.requests import body_of

pytestmark = pytest.mark.medium


@dataclass
class Selection:
    """One way to narrow a change, left empty on each interface that has it.

    Attributes:
        named: The field that the refusal names.
        python: A call of the SDK.
        commands: Command lines of coordctl, in which ``_`` is an empty word.
        operation: The operation, its HTTP route, and its JSON with the name ``x``.
    """

    named: str
    python: Callable[[Client], object] | None = None
    commands: list[str] = field(default_factory=list)
    operation: tuple[str, str, dict[str, Any]] | None = None


TABLE = [
    Selection("ids", operation=("consumers.drop", "consumers/x/dead/drop", {"ids": []})),
    Selection("ids", operation=("consumers.replay", "consumers/x/dead/replay", {"ids": []})),
    Selection("ids", lambda c: c.consumers.drop("x", [""]), ["consumer drop x _"]),
    Selection("ids", lambda c: c.consumers.replay("x", [""]), ["consumer replay x _"]),
    Selection("pattern", lambda c: c.consumers.set("x", ""), ["consumer set x _"]),
    Selection(
        "ticket",
        lambda c: c.locks.force_release("x", "why", ticket=""),
        ["lock force-release x --reason=why --ticket _"],
        ("locks.force_release", "locks/x/force-release", {"reason": "why", "ticket": ""}),
    ),
    Selection(
        "to",
        lambda c: c.locks.hand_over("x", to=""),
        ["hand-over lock x --to _"],
        ("locks.hand_over", "locks/x/hand-over", {"to": ""}),
    ),
    Selection(
        "to",
        lambda c: c.elections.hand_over("x", to=""),
        ["hand-over election x --to="],
        ("elections.hand_over", "elections/x/hand-over", {"to": ""}),
    ),
    Selection(
        "role",
        lambda c: c.auth.create_key("x", role=""),
        ["api-key create x --role _"],
        ("api_keys.create", "api-keys", {"user": "x", "role": ""}),
    ),
    Selection(
        "alarm",
        lambda c: c.cluster.disarm(alarm=""),
        operation=("alarms.disarm", "maintenance/alarms/disarm", {"alarm": ""}),
    ),
    Selection(
        "instances",
        lambda c: c.config.put("x", {}, instances=[]),
        ["config put x {} --instances _", "config put x {} --instances=, --share=0"],
    ),
    Selection("share", lambda c: c.config.put("x", {}, share=0), ["config put x {} --share=0"]),
    Selection("prefix", lambda c: c.kv.delete(prefix=""), ["del _ --prefix"]),
    Selection("prefix", lambda c: c.kv.txn([], [ops.delete(prefix=b"")])),
    Selection(
        "prefix",
        commands=[
            "quota rm x --prefix _",
            "quota set x --max-objects=1 --prefix _",
            "namespace add x --prefix _",
            "check perf --prefix _",
        ],
    ),
    Selection("namespace", commands=["--namespace _ topic rm x", "quota rm _", "namespace rm _"]),
    Selection(
        "endpoint",
        lambda c: Client(""),
        ["--endpoints _ del x", "del x --endpoints=,", "make-mirror _"],
    ),
    Selection("host", commands=["drain _"]),
    Selection("name", lambda c: c.config.delete(""), ["config rm _", "config rollback _"]),
    Selection("discovery-srv", commands=["--discovery-srv _ del x"]),
    Selection("data-dir", commands=["defrag --data-dir _", "snapshot restore x --data-dir _"]),
    Selection("to", commands=["snapshot restore x --to _"]),
]


@pytest.fixture(scope="module")
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture(scope="module")
def client(server: EmbeddedCoordinator) -> Iterator[Client]:
    """A client of a cluster with a key and a dead letter, which no test may remove."""
    with Client(server.url) as client:
        client.kv.put("x", "")
        client.topics.publish("x", "")
        with client.topics.consume("x", group="x") as consumer:
            next(consumer).reject("bad")
        yield client
        assert client.kv.get("x") is not None
        assert len(client.consumers.dead_letters("x")) == 1


@pytest.mark.parametrize("row", [row for row in TABLE if row.python], ids=lambda row: row.named)
def test_python(client: Client, row: Selection) -> None:
    assert row.python is not None
    with pytest.raises(InvalidRequest) as refusal:
        row.python(client)
    assert row.named in refusal.value.details["field"]


@pytest.mark.process
def test_an_empty_prefix_grants_all_keys_as_in_etcd(
    server: EmbeddedCoordinator, client: Client
) -> None:
    client.auth.add_role("all")
    client.auth.allow_keys("all", "read", prefix="")
    Ctl(server.url).ok("role", "grant-permission", "all", "write", "", "--prefix")
    client.auth.disallow_keys("all", b"\0", range_end=b"\0")


@pytest.mark.process
def test_a_mirror_accepts_its_default_prefix(server: EmbeddedCoordinator) -> None:
    conflicting = (
        "--dest-prefix=a",
        "--no-dest-prefix",
    )  # Refused after `--prefix` is checked.
    done = Ctl(server.url).run("make-mirror", server.url, "--prefix=", *conflicting)
    assert "--no-dest-prefix" in done.stderr.splitlines()[0]


def test_an_empty_list_of_dead_letters_selects_none_in_python(client: Client) -> None:
    assert (client.consumers.drop("x", []), client.consumers.replay("x", [])) == (0, 0)


@pytest.mark.process
@pytest.mark.usefixtures("client")
@pytest.mark.parametrize(
    ("named", "line"), [(row.named, line) for row in TABLE for line in row.commands]
)
def test_coordctl(server: EmbeddedCoordinator, named: str, line: str) -> None:
    done = Ctl(server.url).run(*("" if word == "_" else word for word in line.split()))
    assert (bool(done.returncode), done.stdout) == (True, "")
    assert named in done.stderr.splitlines()[0]


@pytest.mark.usefixtures("client")
@pytest.mark.parametrize("row", [row for row in TABLE if row.operation], ids=lambda row: row.named)
def test_http_and_named_websocket(server: EmbeddedCoordinator, row: Selection) -> None:
    assert row.operation is not None
    operation, route, body = row.operation
    errors = [httpx.post(f"{server.url}/v1/{route}", json=body).json()["error"]]
    params = body | ({"name": "x"} if "/x/" in route else {})
    url = f"{server.url.replace('http', 'ws')}/v1/ws"
    with connect(url, subprotocols=["coordinator.v2.json"]) as socket:  # type: ignore[list-item]
        socket.send(json.dumps({"id": 1, "op": operation, "params": params}))
        errors.append(next(each for each in map(json.loads, socket) if each.get("id"))["error"])
    for error in errors:
        assert (error["code"], error["details"]["field"]) == ("invalid_request", row.named)


@pytest.mark.usefixtures("client")
def test_the_http_route_of_a_prefix(server: EmbeddedCoordinator) -> None:
    assert httpx.delete(f"{server.url}/v1/kv/?prefix=true").status_code == 400


# ---------------------------------------------------------------- nothing is left out

CHANGES = [kind for kind in REQUESTS if kind.is_change or kind is AlarmDisarm]
NAMES = {
    *("namespace", "name", "key", "service", "instance", "topic", "pattern", "ticket", "id"),
    *("user", "role", "issuer", "token"),
}
"""The required fields that say which object a change applies to."""
DATA = (
    *("label", "secret", "secret_hash", "password", "password_hash", "current_password", "value"),
    *("reason", "outcome", "work", "state", "text", "overlap", "zone", "address", "incarnation"),
    *("status", "tags", "version", "application", "host", "certificate_names", "start", "name"),
)
"""Optional fields that are stored or describe the change, and select nothing."""
NONE_IF_EMPTY = (
    *("holds", "parties", "ended", "also", "deletes", "publishes", "puts", "at_once", "back"),
    *("begun", "done", "together", "topics", "keep", "reset", "compare", "failure", "success"),
)
"""Optional lists that act on exactly their items."""
ONE_IF_EMPTY = (
    *(
        "pattern",
        "range_end",
        "token",
        "ticket",
        "barrier",
        "prefix",
        "namespace",
        "instance",
        "id",
    ),
)
"""Optional fields without which a change still applies to one object, such as a new one."""


def texts(kind: type[Any]) -> list[inspect.Field]:
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    kinds = inspect.StrType, inspect.BytesType, inspect.ListType
    return [part for part in info.fields if isinstance(part.type, kinds)]


@pytest.mark.usefixtures("client")
async def test_an_empty_name_selects_nothing_in_any_change(server: EmbeddedCoordinator) -> None:
    async with AsyncClient(server.url) as client:
        for kind in CHANGES:
            body = body_of(kind)
            for name in NAMES.intersection(each.name for each in texts(kind) if each.required):
                with pytest.raises((InvalidRequest, NotFound)) as refusal:
                    await client._connection.call(replace(body, **{name: getattr(body, name)[:0]}))
                if isinstance(refusal.value, InvalidRequest):
                    assert refusal.value.details["field"] == name, kind
                else:
                    assert name in ("user", "role", "id"), kind


def test_every_optional_field_of_a_change_is_in_the_table_or_cannot_widen_it() -> None:
    """A new field fails this test until somebody has decided what its empty value means."""
    names = {kind.__struct_config__.tag: kind.__name__ for kind in CHANGES}
    tested = {(names[row.operation[0]], row.named) for row in TABLE if row.operation}
    assert tested == SELECTIONS
    optional = {
        (kind.__name__, each.name) for kind in CHANGES for each in texts(kind) if not each.required
    }
    assert {name for _, name in optional - tested} == {*DATA, *NONE_IF_EMPTY, *ONE_IF_EMPTY}
