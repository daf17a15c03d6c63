"""A page loads only the beginning of a long list, and still shows what is failing at its end."""

from __future__ import annotations

import re
from collections.abc import Iterator

import httpx
import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk import TopicFull
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import EmbeddedCoordinator, embedded
from tests.dashboard import crowds
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.scenes import PASSWORD
from tests.dashboard.steps import first_screen, record_frames
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]
nightly = pytest.mark.nightly

CROWD = 1010
LAST = f"a{CROWD - 1:05}-large"
SLOW_COUNTS = """
const [send, now] = [WebSocket.prototype.send, performance.now.bind(performance)];
let skippedMs = 0;
performance.now = () => now() + skippedMs;
WebSocket.prototype.send = function (text) {
  if (text.includes("services.list")) skippedMs += 400;
  send.call(this, text);
};
"""
"""Makes the page measure each count of instances as slow, as it is on a busy member."""


@pytest.fixture
def server() -> Iterator[EmbeddedCoordinator]:
    with embedded() as started:
        yield started


@pytest.fixture
def tab(browser: Browser, server: EmbeddedCoordinator) -> Iterator[Tab]:
    with tab_of(browser, server.url) as opened:
        yield opened


def gather(server: EmbeddedCoordinator, *kinds: crowds.Crowd) -> None:
    for crowd in kinds:
        crowds.gather([server.url], PASSWORD, crowd, "large", CROWD)


@pytest.mark.parametrize(
    ("path", "crowd"),
    [
        pytest.param("services", crowds.SERVICES, marks=nightly, id="services"),
        pytest.param("services/large", crowds.INSTANCES, marks=nightly, id="instances"),
        pytest.param("locks", crowds.LOCKS, marks=nightly, id="locks"),
        pytest.param("elections", crowds.ELECTIONS, marks=nightly, id="elections"),
        pytest.param("topics", crowds.TOPICS, id="topics"),
        pytest.param("sessions", crowds.SESSIONS, marks=nightly, id="sessions"),
    ],
)
def test_a_long_list_loads_one_page_until_it_is_filtered(
    tab: Tab, server: EmbeddedCoordinator, path: str, crowd: crowds.Crowd
) -> None:
    gather(server, crowd)
    tab.open(*path.split("/"))
    expect(tab.fact("first-page")).to_be_visible()
    tab.shows(re.compile(r"Showing the first \d+ of 1,000 rows"))
    tab.content.locator("[data-filter]").fill("-large")
    tab.shows(re.compile(rf"Showing the first \d+ of {CROWD:,} rows"))
    expect(tab.fact("first-page")).to_have_count(0)


def test_a_large_service_counts_all_instances_and_follows_them(
    tab: Tab, server: EmbeddedCoordinator
) -> None:
    """An instance beyond the first page is listed first, whether it fails before or after."""
    gather(server, crowds.INSTANCES)
    tab.page.add_init_script(SLOW_COUNTS)
    with Client(server.url) as client:
        client.services.set_status("large", LAST, "maintenance")
        tab.open("services", "large")
        first = tab.content.locator("[data-instance]").first
        expect(first).to_have_attribute("data-instance", LAST)
        expect(tab.fact("health")).to_contain_text(f"{CROWD - 1:,} of {CROWD:,} healthy")
        client.services.register_permanent("large", instance="z", address="10.0.0.1")
        client.services.set_status("large", "z", "draining")
        expect(first).to_have_attribute("data-instance", "z")
        expect(tab.fact("health")).to_contain_text(f"{CROWD - 1:,} of {CROWD + 1:,} healthy")
        client.services.deregister("large", f"a{CROWD - 2:05}-large")
        expect(tab.fact("health")).to_contain_text(f"{CROWD - 2:,} of {CROWD:,} healthy")
        expect(tab.fact("first-page")).to_be_visible()


def test_the_overview_shows_failures_beyond_the_first_page(
    tab: Tab, server: EmbeddedCoordinator
) -> None:
    """They lead the issues, their cards and their lists, and no further page is loaded."""
    gather(server, crowds.SERVICES, crowds.TOPICS)
    frames: list[str] = []
    record_frames(tab, frames)
    tab.open()
    tab.shows("At least 1,000 services", "At least 1,000 topics", "Check all services")
    with Client(server.url) as client, httpx.Client(base_url=server.url, trust_env=False) as http:
        client.services.set_status(LAST, "one", "maintenance")
        client.services.register_permanent("web", instance="steady", address="10.0.0.1")
        session = http.post("/v1/sessions", json={"ttl_ms": 60_000}).json()["session"]
        server.clock.advance(5)
        doomed = {"session": session, "instance": "doomed", "address": "10.0.0.5"}
        http.post("/v1/services/web/instances", json=doomed).raise_for_status()
        server.clock.advance(62)
        client.topics.create("orders", max_bytes=10_000)
        client.consumers.set("billing", "orders")
        client.topics.publish_many([("orders", bytes(3000))] * 3)
        kinds = {"publishers_refused", "service_unavailable", "instance_crashed"}

        def are_found() -> bool:
            with pytest.raises(TopicFull):
                client.topics.publish("orders", bytes(3000))
            server.clock.advance(2)
            return kinds <= {each.kind for each in client.cluster.findings()}

        block_until("three findings", are_found)
    for kind in kinds:
        first_screen(tab, kind)
    for card, names in (("Services", [LAST, "web"]), ("Topics", ["orders"])):
        links = tab.content.get_by_role("region", name=card).get_by_role("listitem").locator("a")
        for place, name in enumerate(names):
            expect(links.nth(place)).to_have_text(name)
    tab.go("services")
    expect(tab.content.locator("tbody tr").first).to_contain_text(LAST)
    assert '"page"' not in "".join(frames)
