"""Every page works for every built-in role and their combinations, with and without a quorum."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.testing import CoordinatorProcess
from tests.dashboard.authorized import USERS, enter, leader_of, shop
from tests.dashboard.browser import ROOT, tab_of
from tests.dashboard.places import PLACES
from tests.dashboard.scenes import PASSWORD

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(300)]

ANY_WORD = re.compile(r"\w")
FILL = """
import sys
from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from tests.dashboard.contents import filled

with Client(*sys.argv[2:], auth=Password("root", sys.argv[1]), namespace="shop") as client:
    with filled(client):
        print("filled", flush=True)
        sys.stdin.read()
"""
"""A process of its own holds the locks, because it could not release them without a quorum."""


@pytest.fixture(scope="module", params=["quorum", "no quorum"])
def member(request: pytest.FixtureRequest) -> Iterator[CoordinatorProcess]:
    """A member of such a cluster, which has something of everything in the namespace."""
    with shop() as cluster, ExitStack() as stack:
        command = [sys.executable, "-c", FILL, PASSWORD, *cluster.urls]
        holder = stack.enter_context(
            subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        )
        stack.callback(holder.kill)
        assert holder.stdout is not None
        assert b"filled\n" in holder.stdout
        leader = leader_of(cluster)
        for each in cluster.members:
            if request.param == "no quorum" and each is not leader:
                each.kill()
        yield leader


@pytest.mark.parametrize("user", ["root", *USERS])
def test_every_page_opens(browser: Browser, member: CoordinatorProcess, user: str) -> None:
    """Each shows its data or says why it cannot, and the console has no error."""
    with tab_of(browser, member.url) as tab:
        enter(tab, user)
        for place in (*PLACES, ("keys", "key", "shop/limit")):
            tab.go(*place)
            expect(tab.content.locator("h1"), str(place)).to_be_visible()
            expect(tab.content.locator("[aria-busy='true']"), str(place)).to_have_count(0)
            expect(tab.content.locator(".card, [role='alert']").first, str(place)).to_contain_text(
                ANY_WORD
            )
            assert not tab.complaints, place
        if user != "range":
            tab.shows("value of shop/limit")
            tab.go("locks")
            tab.shows("nightly")


def test_subscriptions_name_the_permission_that_a_role_lacks(
    browser: Browser, member: CoordinatorProcess
) -> None:
    with tab_of(browser, member.url) as tab:
        enter(tab, "app", "topics")
        tab.shows("orders.created", "require the topic:operate permission")
        expect(tab.content.get_by_role("alert")).to_have_count(0)


def test_events_name_the_permission_that_a_role_lacks(
    browser: Browser, member: CoordinatorProcess, request: pytest.FixtureRequest
) -> None:
    """Without a quorum, a member cannot be sure that the role lacks it."""
    has_quorum = request.node.callspec.params["member"] == "quorum"
    reason = "require the cluster:read permission" if has_quorum else "cannot be loaded"
    with tab_of(browser, member.url) as tab:
        enter(tab, "range")
        tab.shows(f"Issues and events {reason}")


@pytest.mark.parametrize(
    ("user", "ranges", "tree"),
    [
        ("overlapping", 2, ["config/", "shop/", "limit"]),
        ("range", 4, ["m/", "2", "3", "n", "p/", "1", "single", "z/", "1"]),
    ],
)
def test_the_tree_has_each_readable_key_once(
    browser: Browser, member: CoordinatorProcess, user: str, ranges: int, tree: list[str]
) -> None:
    with tab_of(browser, member.url) as tab:
        enter(tab, user, "keys")
        expect(tab.content.get_by_label("Readable keys").locator("li")).to_have_count(ranges)
        for folder in (name for name in tree if name.endswith("/") and name != "config/"):
            tab.content.get_by_role("button", name=folder, exact=True).click()
        expect(tab.content.locator(".menu .name")).to_have_text(tree)
        expect(tab.content.get_by_role("alert")).to_have_count(0)
