"""The TypeScript client in a page of a real browser."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running_cluster
from tests.dashboard.browser import Tab, tab_of
from tests.support.nodejs import bundle, install_client

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(120)]

SUBSCRIBER = """
import { connect } from "coordinator-sdk";

export const received = [];

export async function subscribe(discoverMembers) {
  const client = await connect({ endpoints: location.origin, discoverMembers });
  const subscription = await client.topics.subscribe("news");
  void (async () => {
    for await (const { payload } of subscription) received.push(payload);
  })();
}
"""
BATCH = 20


def test_a_page_misses_no_message_across_a_restart(browser: Browser, tmp_path: Path) -> None:
    """One page waits for its member to return, another moves to a different member; both receive
    every message once and in order, including those published while their member was down."""
    install_client(tmp_path)
    (tmp_path / "subscriber.js").write_text(SUBSCRIBER, encoding="utf-8")
    script = bundle(tmp_path / "subscriber.js")
    published: list[str] = []
    with running_cluster() as cluster:
        member = cluster.leader()
        with (
            Client(*(other.url for other in cluster.followers())) as client,
            tab_of(browser, member.url) as waiting,
            tab_of(browser, member.url) as moving,
        ):

            def publish(stage: str) -> None:
                for number in range(BATCH):
                    published.append(f"{stage} {number}")
                    client.topics.publish("news", published[-1])

            def expect_all(*tabs: Tab) -> None:
                for tab in tabs:
                    has_last = "(last) => bundled.received.includes(last)"
                    tab.page.wait_for_function(has_last, arg=published[-1], polling=50)
                    assert tab.page.evaluate("bundled.received") == published

            for tab in (waiting, moving):
                tab.page.add_init_script(f"{script}\nglobalThis.bundled = bundled;")
                tab.page.goto(f"{member.url}/version")
                tab.page.evaluate("(moves) => bundled.subscribe(moves)", tab is moving)
            publish("before")
            expect_all(waiting, moving)
            member.kill()
            publish("meanwhile")
            expect_all(moving)
            assert waiting.page.evaluate("bundled.received.length") == BATCH
            member.start()
            publish("after")
            expect_all(waiting, moving)
