"""What the dashboard shows when members die, and how it recovers."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import Browser, WebSocketRoute, expect

from coordinator.wire.command import FORMAT
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running, running_cluster
from tests.dashboard.browser import tab_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]


def test_a_killed_leader_is_seen_and_survived(browser: Browser) -> None:
    """A page served by a killed leader continues through another member and shows the new
    leader."""
    with running_cluster() as cluster:
        leader = cluster.leader()
        others = [member.name for member in cluster.members if member is not leader]
        with tab_of(browser, leader.url) as tab:
            tab.open("cluster")
            row = tab.page.locator(f'.lanes [data-member="{leader.name}"]')
            expect(row).to_have_attribute("data-role", "leader")
            tab.is_complete()
            leader.kill()
            expect(tab.fact("member")).to_have_text(re.compile("|".join(others)))
            tab.is_live()
            expect(row).to_have_attribute("data-reached", "false")
            leads = tab.page.locator('[data-role="leader"][data-reached="true"]')
            expect(leads).to_have_attribute("data-member", re.compile("|".join(others)))
            tab.go("overview")
            tab.shows("2 of 3 members are reachable. One more failure would cause an outage.")
            tab.shows("became the leader in term", f"Member '{leader.name}' is not responding")
            tab.go("locks")
            tab.shows("No locks are held")
            leader.start()
            tab.go("cluster")
            expect(row).to_have_attribute("data-reached", "true")


def test_a_page_at_a_follower_shows_the_new_leader(browser: Browser) -> None:
    """At a follower, the Overview shows the new leader when the old one dies; Cluster shows the
    version and format of each member."""
    with running_cluster() as cluster:
        leader = cluster.leader()
        follower = next(member for member in cluster.members if member is not leader)
        with tab_of(browser, follower.url) as tab:
            tab.open()
            before = tab.fact("leader")
            expect(before).to_have_text(leader.name)
            leader.kill()
            expect(before).not_to_have_text(re.compile(f"none|{leader.name}"))
            tab.shows("became the leader in term")
            tab.go("cluster")
            tab.shows(f"format {FORMAT}")


def test_an_outage_keeps_the_last_known_state(browser: Browser) -> None:
    """With no member reachable the page says so and keeps its data; then it recovers by itself."""
    with running() as server:
        with Client(server.url) as client, tab_of(browser, server.url) as tab:
            client.topics.publish("before", b"1")
            tab.open("topics")
            tab.shows("before")
            tab.is_complete()
            server.kill()
            state = tab.page.locator(".state")
            expect(state).to_have_attribute("data-state", "disconnected")
            expect(tab.page.locator("header").first).to_contain_text("last update")
            tab.shows("before")
            server.start()
            tab.is_live()
            client.topics.publish("after", b"1")
            tab.shows("after", "before")


def test_a_draft_survives_a_restart(browser: Browser) -> None:
    """The form keeps its text and the focus, and cannot be sent during the outage."""
    with running() as server, tab_of(browser, server.url) as tab:
        tab.open("topics", "orders")
        draft = tab.content.get_by_label("Message", exact=True)
        publish = tab.content.get_by_role("button", name="Publish to orders")
        draft.fill("half a thought")
        tab.is_complete()
        server.kill()
        expect(publish).to_have_count(0)
        server.start()
        expect(publish).to_be_enabled()
        expect(draft).to_be_focused()
        publish.click()
        expect(tab.fact("tail")).to_contain_text("half a thought")


def test_a_slow_answer_does_not_delay_the_next_update(browser: Browser) -> None:
    """However long an answer took, as while a leader is elected, the next change shows soon."""
    held: dict[WebSocketRoute, list[str | bytes]] = {}
    heard: list[str | bytes] = []
    holds = False

    def connect(page: WebSocketRoute) -> None:
        member = page.connect_to_server()

        def ask(message: str | bytes) -> None:
            # A page that is greeted slowly opens further sockets, but it watches on only one.
            if "cluster.watch" in str(message):
                members.append(member)
            if holds and "topics.list" in str(message):
                held.setdefault(member, []).append(message)
            else:
                member.send(message)

        def answer(message: str | bytes) -> None:
            heard.append(message)
            page.send(message)

        page.on_message(ask)
        member.on_message(answer)

    members: list[WebSocketRoute] = []
    with running() as server, Client(server.url) as client, tab_of(browser, server.url) as tab:
        tab.page.clock.install()
        tab.page.route_web_socket(re.compile("/v1/ws"), connect)
        client.topics.publish("before", b"1")
        tab.open("topics")
        tab.shows("before")
        holds = True
        for _ in range(20):  # A minute; a connection that is silent for 6 s would be given up.
            known = len(heard)
            tab.page.clock.run_for(3_000)
            while len(heard) == known:
                tab.page.wait_for_timeout(10)
        # On a busy machine, the page may have reconnected, and then asks again.
        tab.is_live()
        while members[-1] not in held:
            tab.page.wait_for_timeout(10)
        holds = False
        (question,) = held[members[-1]]
        members[-1].send(question)
        client.topics.publish("afterwards", b"1")
        tab.shows("afterwards")


def test_a_lost_quorum_is_shown_with_the_survivors_data(browser: Browser) -> None:
    """With two of three members down every page, even a new one, first says what is lost and what
    to do; it shows the survivor's data, and recovers by itself with a quorum. Without
    authentication, Search works as long as one member does."""
    with running_cluster() as cluster:
        leader = cluster.leader()
        survivor, other = (member for member in cluster.members if member is not leader)
        with Client(*cluster.urls) as client:
            client.kv.put("known", b"1")
            client.topics.publish("kept", b"stored before")
            client.services.register_permanent("db", instance="primary", address="10.0.0.9")
        with tab_of(browser, survivor.url) as tab, tab_of(browser, survivor.url) as late:
            tab.open("topics")
            tab.shows("kept")
            leader.kill()
            other.kill()
            outage = tab.page.locator("[data-outage='leaderless']")
            expect(outage).to_contain_text("Writes and default reads fail")
            for name in (leader.name, other.name):
                expect(outage).to_contain_text(name)
            tab.shows("kept")
            late.open("topics")
            expect(late.page.locator("[data-outage='leaderless']")).to_be_visible()
            late.shows("kept")
            late.go("services", "db")
            late.shows("10.0.0.9")
            late.go("topics", "kept")
            late.shows("stored before")
            late.go("overview")
            late.shows("1 of 3 members is reachable. The cluster has no quorum.")
            assert late.violations() == []
            late.page.keyboard.press("Control+k")
            late.page.get_by_role("combobox", name="Command").fill("kept")
            expect(late.page.get_by_role("listbox")).to_contain_text("kept")
            leader.spawn()
            for page in (tab, late):
                expect(page.page.locator("[data-outage]")).to_have_count(0, timeout=40_000)
                page.is_live()
            leader.wait_until_ready()
            with Client(survivor.url) as client:
                client.topics.publish("afterwards", b"1")
            tab.shows("afterwards")
            tab.is_complete()
            late.is_complete()
            survivor.kill()
            leader.kill()
            silent = tab.page.locator("[data-outage='silent']")
            expect(silent).to_contain_text("No member has responded")
            expect(late.fact("search-outage")).to_be_visible()
