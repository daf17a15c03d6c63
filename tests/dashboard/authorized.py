"""A cluster with authentication, and a user for each built-in role and for some combinations."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import expect

from coordinator.state.machine.namespaces.roles import ROLES
from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, running_cluster
from tests.dashboard import scenes
from tests.dashboard.browser import Tab
from tests.dashboard.scenes import PASSWORD
from tests.dashboard.steps import log_in
from tests.support.production import PASSWORD_COST

USERS = {
    **{role.suffix[1:]: [f"shop{role.suffix}"] for role in ROLES},
    "overlapping": ["shop-read", "shop-app"],
    "range": ["range"],
}
KEYS = ["a", "m/1", "m/2", "m/3", "n", "p/1", "p/2", "shop/limit", "single", "x", "z/1"]


@contextmanager
def shop(size: int = 3) -> Iterator[ClusterProcess]:
    """A cluster with a team's namespace, its roles, and a user for each entry of `USERS`."""
    with running_cluster(size=size, options=[f"--password-cost={PASSWORD_COST}"]) as cluster:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.auth.init(PASSWORD)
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


def root_in_shop(cluster: ClusterProcess) -> Client:
    return Client(*cluster.urls, auth=Password("root", PASSWORD), namespace="shop")


def enter(tab: Tab, user: str, path: str = "overview") -> None:
    tab.page.goto(f"{tab.url}/?namespace=shop#/{path}")
    log_in(tab, user, PASSWORD)
    expect(tab.page.locator("nav .who")).to_contain_text(user)
    expect(tab.page.get_by_role("button", name="Log out")).to_be_visible()
    tab.is_complete()
