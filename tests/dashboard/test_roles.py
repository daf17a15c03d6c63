"""Every page works for every built-in role and their combinations, with and without a quorum."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest
from playwright.sync_api import Browser, expect

from coordinator.state.machine.namespaces.roles import ROLES
from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess
from tests.dashboard import scenes
from tests.dashboard.actions import MAIN
from tests.dashboard.browser import ROOT, Tab, tab_of
from tests.dashboard.places import PLACES
from tests.dashboard.scenes import PASSWORD, Scene
from tests.dashboard.steps import log_in
from tests.dashboard.test_actions import Trial, guarded_cluster

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(300)]

USERS = {
    **{role.suffix[1:]: [f"shop{role.suffix}"] for role in ROLES},
    "overlapping": ["shop-read", "shop-app"],
    "range": ["range"],
}
KEYS = ["a", "m/1", "m/2", "m/3", "n", "p/1", "p/2", "shop/limit", "single", "x", "z/1"]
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


@contextmanager
def shop() -> Iterator[ClusterProcess]:
    """Three members with a team's namespace, its roles, and a user for each entry of `USERS`."""
    with guarded_cluster(3) as cluster:
        with scenes.root(cluster) as root:
            root.namespaces.add("shop")
            root.auth.add_role("range")
            for first, end in (("m/2", "o"), ("m/3", "p/2"), ("single", None), ("y", "\0")):
                root.auth.allow_keys("range", "read", first, range_end=end)
            for user, roles in USERS.items():
                root.auth.add_user(user, PASSWORD)
                for role in roles:
                    root.auth.grant_role(user, role)
            for key in KEYS:
                root.kv.put(key, f"value of {key}")
        yield cluster


def leader_of(cluster: ClusterProcess) -> CoordinatorProcess:
    with scenes.root(cluster) as root:
        names = {each.member: each.name for each in root.cluster.members()}
        name = names[root.cluster.status().leader]
    return next(each for each in cluster.members if each.name == name)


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


def enter(tab: Tab, user: str, path: str = "overview") -> None:
    tab.page.goto(f"{tab.url}/?namespace=shop#/{path}")
    log_in(tab, user, PASSWORD)
    expect(tab.page.locator("nav .who")).to_contain_text(user)
    expect(tab.page.get_by_role("button", name="Log out")).to_be_visible()
    tab.is_complete()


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


FAILOVER = [
    name
    for name, action in MAIN.items()
    if action.page.startswith(("services", "locks", "elections", "topics"))
]


@pytest.fixture(scope="module")
def team() -> Iterator[ClusterProcess]:
    with shop() as cluster:
        yield cluster


@pytest.mark.parametrize("name", FAILOVER)
def test_an_action_survives_a_failover(browser: Browser, team: ClusterProcess, name: str) -> None:
    """A team's operator confirms just after the leader, which serves the page, has been killed."""
    action = MAIN[name]
    with ExitStack() as cleanup:
        leader = leader_of(team)
        tab = cleanup.enter_context(tab_of(browser, leader.url))
        auth = Password("root", PASSWORD)
        client = cleanup.enter_context(Client(*team.urls, auth=auth, namespace="shop"))
        enter(tab, "operator")
        trial = Trial(tab, action, Scene(team, client, cleanup))
        tab.is_complete()
        trial.open()
        trial.fill()
        leader.kill()
        cleanup.callback(leader.start, 60)
        trial.confirmation.click()
        expect(tab.fact("outcome")).not_to_be_empty()
        expect(tab.fact("member")).not_to_have_text(leader.name)
        assert trial.state() == action.after
