"""The catalog follows changes one by one, and is saved at a cost that its size does not raise."""

import contextlib
import random
from unittest.mock import Mock, patch

import pytest

from coordinator.cli import serve
from coordinator.cli.server.agent import settings_of
from coordinator.compat.consul_agent import program
from coordinator.compat.consul_agent.catalog import NAMES, Catalog, topic_of
from coordinator.compat.consul_agent.instances import NODE, NODE_ADDRESS
from coordinator.compat.consul_agent.store import Store
from coordinator.compat.consul_agent.waiting import Waiters
from coordinator_sdk.protocol.services import Instance, ServiceChange


def instance(service, id, node="other", tags=()):
    metadata = {NODE: node, NODE_ADDRESS: f"address of {node}"}
    return Instance("default", service, id, 1, tags=list(tags), metadata=metadata)


@pytest.mark.parametrize("seed", range(5))
async def test_changes_lead_to_the_same_catalog_as_a_snapshot(seed):
    chance, catalog = random.Random(seed), Catalog(Waiters(), "host")
    state: dict[tuple[str, str], Instance] = {}
    catalog.replace(7, 1, [])
    for revision in range(2, 200):
        key = chance.choice(["web", "Web", "db"]), chance.choice("123")
        if key in state and chance.random() < 0.4:
            change = ServiceChange(revision, removed=[state.pop(key)])
        else:
            node = chance.choice(["host", "A", "b"])
            state[key] = instance(*key, node, chance.choices("xyz", k=revision % 3))
            change = ServiceChange(revision, [state[key]])
        untouched = topic_of("db" if key[0] != "db" else "web")
        index, tags_before = catalog.index_of(untouched), catalog.tags()
        catalog.update(change)

        assert catalog.listed == state
        assert catalog.index_of(topic_of(key[0])) == catalog.index >= revision
        assert catalog.index_of(untouched) == index
        others = [each for each in state.values() if each.metadata[NODE] != "host"]
        tags: dict[str, set[str]] = {each.service: set() for each in others}
        for each in others:
            tags[each.service].update(each.tags)
        assert catalog.tags() == tags
        assert tags == tags_before or catalog.index_of(NAMES) == catalog.index
        has_node = any(each.metadata[NODE] == "A" for each in others)
        assert catalog.node_address("a") == ("address of A" if has_node else None)


@pytest.fixture
def start(tmp_path):
    """Assemble an agent on the test's directory, without running it."""
    flags = ["agent", "--advertise=10.0.0.1", "--node=host", "--endpoints=http://127.0.0.1:1"]
    settings = settings_of(serve.build_parser().parse_args(flags))

    async def start():
        agent = program._Agent(settings, store)
        await agent._load()
        return agent

    with contextlib.closing(Store(str(tmp_path))) as store:
        yield start


@pytest.mark.medium
@pytest.mark.parametrize("size", [500, 5000])
async def test_a_change_a_second_writes_less_than_a_gigabyte_a_day(start, size):
    agent, clock = await start(), Mock()
    agent._catalog.replace(7, 1, [instance(f"service-{n // 20}", str(n)) for n in range(size)])
    with patch.object(program, "time", clock), patch.object(Store, "write_catalog") as write:
        for second in range(1, 1001):
            clock.monotonic.return_value = second
            agent._catalog.update(ServiceChange(second + 1, [instance("service-0", "0")]))
            await agent._save()
    sizes = [len(call.args[0]) for call in write.call_args_list]
    assert len(sizes) > 10
    assert sum(sizes) / 1000 * 86_400 < 1e9


@pytest.mark.medium
async def test_the_index_grows_across_a_crash_although_the_saved_catalog_is_old(start):
    agent = await start()
    agent._catalog.replace(7, 1, [instance("web", str(number)) for number in range(5000)])
    for revision in range(2, 1_000_000, 40_000):
        await agent._save()
        agent._catalog.update(ServiceChange(revision, [instance("web", "0")]))
    successor = await start()
    assert successor._catalog.revision == 1
    assert successor._catalog.index_of(topic_of("web")) > agent._catalog.index


async def test_the_long_index_that_an_earlier_release_has_saved_is_shortened(start):
    agent, revision = await start(), 1_799_504_144_947_123
    agent._catalog.replace(7, revision, [instance("web", "0")])
    agent._catalog.index = revision
    await agent._save()
    successor = await start()
    assert successor._catalog.revision == revision
    assert 0 < successor._catalog.index_of(topic_of("web")) < 10**14
