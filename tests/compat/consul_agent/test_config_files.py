"""Loading and reloading service definition files."""

import contextlib
import json
from unittest.mock import AsyncMock, Mock

import pytest

from coordinator.compat.consul_agent.address import HostAddress
from coordinator.compat.consul_agent.definitions import (
    parse_added_check,
    parse_service,
    with_checks,
)
from coordinator.compat.consul_agent.errors import Refusal
from coordinator.compat.consul_agent.registry import Registry
from coordinator.compat.consul_agent.reloading import Reloader
from coordinator.compat.consul_agent.store import Store

WEB = {"name": "web", "tags": ["grün"], "check": {"id": "beat", "ttl": "1h"}}


@pytest.fixture
def store(tmp_path):
    with contextlib.closing(Store(str(tmp_path / "data"))) as store:
        yield store


@pytest.fixture
async def registry(store):
    registry = Registry(store)
    yield registry
    registry.stop()


@pytest.fixture
def load(tmp_path, registry):
    """Return a function that writes its arguments to `a.json`, and loads the directory."""
    settings = Mock(
        config_dirs=[tmp_path], node="host", advertise=HostAddress("127.0.0.1"), namespace="default"
    )

    async def load(**document) -> None:
        (tmp_path / "a.json").write_text(json.dumps(document))
        await Reloader(settings, registry, AsyncMock()).load()

    return load


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "utf-32"])
async def test_encodings_line_endings_and_letter_case(tmp_path, registry, load, encoding):
    text = json.dumps({"SERVICE": WEB}, indent=1, ensure_ascii=False)
    (tmp_path / "WEB.JSON").write_text(text, encoding, newline="\r\n")
    (tmp_path / "web.json.bak").write_text("{")
    await load()
    assert registry.services["web"].definition == parse_service(WEB)


@pytest.mark.parametrize(
    ("name", "content", "problem"),
    [
        ("b.hcl", "service {}", "HCL.*JSON"),
        ("b.json", "{\n,", "line 2"),
        ("b.json", "[]", "object"),
        ("b.json", '{"service": {"name": "é"}}', "UTF-8"),
        ("b.json", r'{"service": {"name": "\ud800"}}', "UTF-8"),
        ("b.json", '{"service": {}, "service": {}}', "'service' appears twice"),
        ("b.json", '{"data_dir": "/a"}', "data_dir"),
        ("b.json", '{"services": [{"name": "b", "port": "x"}]}', r"services\[0\]: Port"),
        ("b.json", '{"service": {"name": "b", "tags": ["!a"]}}', "tags"),
        ("b.json", '{"service": {"name": "b", "check": {"args": ["a"]}}}', "Args"),
        ("b.json", '{"service": {"name": "web"}}', "also defined in .*a.json"),
        ("b.json", '{"service": {"name": "b", "check": {"id": "beat", "ttl": "1s"}}}', "beat"),
        ("b.json", '{"check": {"name": "c", "service_id": "b", "ttl": "1s"}}', "service_id"),
    ],
)
async def test_a_refused_file_changes_nothing(
    tmp_path, store, registry, load, name, content, problem
):
    await load(services=[WEB, {"name": "old"}])
    before = dict(registry.services), store.read_services()
    (tmp_path / name).write_text(content, "latin-1")
    with pytest.raises(Refusal, match=f"{name}: .*{problem}"):
        await load(service={**WEB, "port": 1})
    assert (registry.services, store.read_services()) == before


async def test_an_empty_file_and_a_check_in_a_list_are_accepted(tmp_path, registry, load):
    (tmp_path / "empty.json").touch()
    await load(service={**WEB, "check": [WEB["check"]]})
    assert registry.services["web"].definition == parse_service(WEB)


async def test_a_disk_that_fails_halfway_changes_nothing(store, registry, load, monkeypatch):
    async def write_or_fail(id, service) -> None:
        if id == "second":
            raise OSError("full")
        await write(id, service)

    await load(service=WEB)
    before, write = (dict(registry.services), store.read_services()), store.write_service
    monkeypatch.setattr(store, "write_service", write_or_fail)
    with pytest.raises(Refusal, match="full"):
        await load(services=[{"name": "first"}, {"name": "second"}])
    assert (registry.services, store.read_services()) == before


@pytest.mark.medium
async def test_a_reload_keeps_what_the_files_do_not_define(registry, load):
    await registry.register(parse_service({"Name": "api"}))
    await load(service=WEB, check={"id": "dropped", "service_id": "web", "ttl": "1h"})
    old = registry.services["web"]
    old.checks["beat"].beat("passing", "")
    _, added = parse_added_check({"Name": "added", "ServiceID": "web", "TTL": "1h"})
    await registry.put(with_checks(old.definition, old.definition.checks, [added]), "upgrade")
    await load(service={**WEB, "port": 1})
    new = registry.services["web"].stored()
    assert (new.definition.port, new.maintenance, new.incarnation) == (
        1,
        "upgrade",
        old.incarnation,
    )
    assert new.statuses == {"beat": "passing", "added": "critical"}
    await load(service={**WEB, "name": "renamed"})
    assert list(registry.services) == ["api", "renamed"]
    assert registry.owner_of("beat") is registry.services["renamed"]
