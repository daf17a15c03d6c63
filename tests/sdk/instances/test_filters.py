"""Every way to select instances agrees with one table, which the TypeScript client shares."""

import json
from functools import partial
from pathlib import Path

import httpx
import pytest

from coordinator_sdk import Client, InvalidRequest, NoInstance
from coordinator_sdk.protocol.services import ServiceDiscover
from coordinator_sdk.testing import embedded

ROOT = Path(__file__).parents[3]
TABLE = json.loads((ROOT / "sdk/typescript/test/filters.json").read_text())


def cases(*filters):
    """Yield the cases that use only these filters."""
    for case in TABLE["cases"]:
        if case["filter"].keys() <= set(filters):
            yield case["filter"], case["selects"]


def ids(instances):
    return "".join(instance.instance for instance in instances)


@pytest.fixture(scope="module")
def server():
    with embedded() as started:
        yield started


@pytest.fixture
async def client(server):
    async with Client(server.url) as client:
        for fields in TABLE["instances"]:
            await client.services.register("web", address=fields["instance"], **fields)
        yield client


async def test_discover_selects_the_same_instances_in_the_member_and_in_the_sdk(client):
    for wanted, selects in cases("statuses", "tags", "version", "zone", "metadata"):
        assert ids(await client.services.discover("web", **wanted)) == selects, wanted
        answer = await client._connection.call(ServiceDiscover("default", "web", **wanted))
        assert ids(answer.instances) == selects, wanted


async def test_watches_and_local_copies_select_by_status(client):
    async with client.cache(services=["web"]) as copy:
        for wanted, selects in cases("statuses"):
            assert ids(copy.instances("web", **wanted)) == selects, wanted
            async with client.services.watch("web", **wanted) as watch:
                assert ids(await anext(watch)) == selects, wanted


async def test_pickers_and_transports_select_by_tags_and_version(client):
    inner = httpx.MockTransport(lambda request: httpx.Response(200, text=request.url.host))
    async with client.cache(services=["web"]) as copy:
        for wanted, selects in cases("tags", "version"):
            assert "".join(copy.picker("web", **wanted).hosts()) == selects, wanted
            async with client.services.transport(inner=inner, **wanted) as transport:
                try:
                    answer = await transport.handle_async_request(
                        httpx.Request("GET", "http://web")
                    )
                    assert answer.text in selects
                except NoInstance:
                    assert not selects
                assert "".join(transport._loans["web"].picker.hosts()) == selects, wanted


@pytest.mark.parametrize(
    "wanted",
    [
        *({"version": text} for text in ("^1.2", "~1.2", "1.*", "1.x", ">=x", "==2.3.0-canary.4")),
        {"tags": {"env": "prod"}},
        {"statuses": ["healthy"]},
    ],
)
async def test_a_filter_that_would_select_wrongly_is_refused_everywhere(client, wanted):
    with pytest.raises(InvalidRequest):
        await client.services.discover("web", **wanted)
    async with client.cache(services=["web"]) as copy:
        if "statuses" in wanted:
            calls = [partial(copy.instances, "web"), partial(client.services.watch, "web")]
        else:
            calls = [partial(copy.picker, "web"), client.services.transport]
        for call in calls:
            with pytest.raises(InvalidRequest):
                call(**wanted)
