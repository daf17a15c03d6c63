"""Logins and roles in the dashboard."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, Route, expect

from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, running, running_cluster
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.steps import log_in, token_of

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

ROOT_PASSWORD = "correct horse battery staple"
VIEWER_PASSWORD = "only looking around"
VIEWS = ("lock:read", "service:read", "election:read", "topic:subscribe", "cluster:read")


@pytest.fixture(scope="module")
def guarded() -> Iterator[ClusterProcess]:
    """Three members with authentication on: root, and a viewer."""
    with running_cluster() as cluster:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.auth.init(ROOT_PASSWORD)
        proof = Password("root", ROOT_PASSWORD)
        with Client(*cluster.urls, auth=proof, connect_timeout=60) as root:
            root.auth.add_role("viewing")
            for action in VIEWS:
                root.auth.allow("viewing", action)
            root.auth.allow_keys("viewing", "read", prefix="config/")
            root.kv.put("config/limit", b"100")
            root.kv.put("hidden/limit", b"200")
            root.auth.add_user("viewer", VIEWER_PASSWORD)
            root.auth.grant_role("viewer", "viewing")
            root.topics.publish("reminders", b"pay order 41")
            root.topics.publish("reminders", b"pay order 42", delay=86_400)
            with (
                root.locks.lock("nightly", owner="deployer"),
                root.services.register("orders", instance="one", address="10.0.0.1"),
                root.elections.lead("scheduler"),
            ):
                yield cluster


@pytest.fixture
def tab(browser: Browser, guarded: ClusterProcess) -> Iterator[Tab]:
    """A tab of somebody who has not logged in."""
    with tab_of(browser, guarded.urls[0]) as made:
        yield made


def test_nothing_shows_before_the_login(tab: Tab) -> None:
    """A visitor is asked to log in; a wrong password is reported and shows nothing."""
    tab.page.goto(f"{tab.url}/#/locks")
    expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()
    tab.lacks("nightly")
    for _ in range(3):  # The form cannot be dismissed.
        tab.page.keyboard.press("Escape")
    log_in(tab, "viewer", "wrong")
    expect(tab.page.get_by_role("alert")).to_contain_text("authentication failed")
    expect(tab.page.get_by_role("alert")).not_to_contain_text("etcdserver")
    tab.lacks("nightly")
    tab.complaints.clear()  # the browser notes the status 401


@pytest.mark.parametrize("theme", ["light", "dark"])
def test_the_login_is_accessible(browser: Browser, guarded: ClusterProcess, theme: str) -> None:
    """axe-core finds no violation in the login, nor in what a user with few permissions sees."""
    options = {"color_scheme": theme, "bypass_csp": True}
    with tab_of(browser, guarded.urls[0], **options) as tab:
        tab.page.goto(f"{tab.url}/#/keys")
        expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()
        assert tab.violations() == []
        log_in(tab, "viewer", VIEWER_PASSWORD)
        tab.is_live()
        tab.shows("You can read these keys")
        assert tab.violations() == []
        tab.go("access")
        tab.shows("You do not have permission to view this")
        assert tab.violations() == []


def test_a_login_keeps_the_place_and_sets_no_cookie(tab: Tab) -> None:
    """The requested page opens after the login; other ports get nothing; a reload keeps it."""
    tab.page.goto(f"{tab.url}/#/locks")
    log_in(tab, "root", ROOT_PASSWORD)
    tab.is_live()
    tab.shows("nightly", "deployer")
    expect(tab.page.locator("nav")).to_contain_text("root")
    assert tab.page.context.cookies() == []
    tab.page.reload()
    tab.is_live()
    tab.shows("nightly")
    tab.page.get_by_role("button", name="Log out").click()
    expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()


def test_a_deleted_user_gets_the_login_form(tab: Tab, guarded: ClusterProcess) -> None:
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_user("leaver", VIEWER_PASSWORD)
        root.auth.grant_role("leaver", "viewing")
        tab.page.goto(tab.url)
        log_in(tab, "leaver", VIEWER_PASSWORD)
        tab.shows("No issues")
        root.auth.delete_user("leaver")
    expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()
    tab.lacks("No issues")
    tab.page.reload()  # The browser still has the token.
    log_in(tab, "viewer", VIEWER_PASSWORD)
    tab.shows("No issues")


def test_a_viewer_sees_that_a_holder_is_alive(tab: Tab) -> None:
    """There is no link to the session, which this user may not read."""
    tab.page.goto(f"{tab.url}/#/locks/nightly")
    log_in(tab, "viewer", VIEWER_PASSWORD)
    expect(tab.fact("session-ttl")).to_have_text("Session alive")
    expect(tab.content.get_by_role("link", name="Session")).to_have_count(0)


def test_users_are_listed_with_their_roles(tab: Tab) -> None:
    tab.page.goto(f"{tab.url}/#/access")
    log_in(tab, "root", ROOT_PASSWORD)
    rows = tab.content.get_by_role("table", name="Users").get_by_role("row")
    expect(rows.filter(has_text="viewer").get_by_role("link")).to_have_text(["viewer", "viewing"])


def test_a_viewer_sees_no_dead_buttons(tab: Tab) -> None:
    """A read-only user sees the data, and is offered no action that would be denied."""
    tab.page.goto(f"{tab.url}/#/locks")
    log_in(tab, "viewer", VIEWER_PASSWORD)
    tab.is_live()
    tab.shows("nightly", "deployer")
    expect(tab.page.locator("nav")).to_contain_text("viewing")
    navigation = tab.page.get_by_role("navigation", name="Pages")
    expect(navigation.get_by_role("link", name="Access")).to_have_count(0)
    for panel, text in {
        "locks": "nightly",
        "services": "orders",
        "elections": "scheduler",
        "cluster": "Members",
    }.items():
        tab.go(panel)
        tab.shows(text)
        expect(tab.content.locator("button.danger")).to_have_count(0)
    for panel, name in (("locks", "nightly"), ("elections", "scheduler")):
        tab.go(panel, name)
        expect(tab.fact("token")).to_be_visible()
        expect(tab.content.locator("button.danger")).to_have_count(0)
    tab.go("services", "orders")
    tab.shows("10.0.0.1")
    expect(tab.content.get_by_role("button", name="Drain")).to_have_count(0)
    tab.go("topics", "reminders")
    expect(tab.fact("tail")).to_contain_text("pay order 41")
    tab.lacks("Delayed messages")
    tab.go("access")
    tab.shows("You do not have permission to view this")


def test_a_denied_watch_falls_back_to_slow_polling(tab: Tab) -> None:
    """A denied watch triggers no immediate re-read, which would flood the member."""
    sent: list[str] = []
    tab.page.on(
        "websocket",
        lambda opened: opened.on("framesent", lambda frame: sent.append(str(frame))),
    )
    tab.page.clock.install()
    tab.page.goto(f"{tab.url}/#/locks")
    log_in(tab, "viewer", VIEWER_PASSWORD)
    tab.shows("nightly", "deployer")
    tab.page.clock.pause_at(tab.page.evaluate("Date.now() / 1000 + 3"))

    def readings(seconds: int) -> int:
        before = len(sent)
        for _ in range(seconds * 4):
            tab.page.clock.run_for(250)
            tab.page.evaluate("fetch('/livez').then((answer) => answer.text())")
        return sum("locks.list" in frame for frame in sent[before:])

    assert readings(4) <= 1
    assert readings(6) >= 1


def test_a_viewer_sees_the_keys_that_are_allowed(tab: Tab) -> None:
    """A user who may read some keys is led to them, and is offered no writes."""
    tab.page.goto(f"{tab.url}/#/keys")
    log_in(tab, "viewer", VIEWER_PASSWORD)
    tab.is_live()
    tab.content.get_by_role("button", name="config/").click()
    tab.lacks("hidden")
    tab.content.get_by_role("link", name="limit").click()
    expect(tab.fact("value")).to_have_text("100")
    tab.shows("written")
    for name in ("New key…", "Edit…", "Delete…", "Restore…"):
        expect(tab.content.get_by_role("button", name=name)).to_have_count(0)


def test_a_revoked_permission_clears_the_page(tab: Tab, guarded: ClusterProcess) -> None:
    """A page whose permission is revoked says so instead of showing stale data."""
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_user("brief", VIEWER_PASSWORD)
        root.auth.grant_role("brief", "viewing")
        tab.page.goto(f"{tab.url}/#/services/orders")
        log_in(tab, "brief", VIEWER_PASSWORD)
        tab.is_live()
        tab.shows("10.0.0.1")
        root.auth.revoke_role("brief", "viewing")
        tab.shows("You do not have permission to view this")


def test_search_reports_a_lost_quorum_and_recovers(browser: Browser) -> None:
    """Its permission check needs a leader. The results appear once there is one again."""
    with running_cluster() as cluster, tab_of(browser, cluster.urls[0]) as tab:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.topics.publish("kept", b"1")
            client.auth.init(ROOT_PASSWORD)
        tab.page.goto(f"{tab.url}/#/topics")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.shows("kept")
        tab.page.keyboard.press("Control+k")
        results = tab.page.get_by_role("listbox")
        expect(results).to_contain_text("Log out")
        for member in cluster.members[1:]:
            member.kill()
        tab.page.get_by_role("combobox", name="Command").fill("kept")
        expect(tab.fact("search-outage")).to_be_visible()
        cluster.members[1].start()
        expect(results).to_contain_text("kept")
        expect(tab.fact("search-outage")).to_have_count(0)


RECORD_OUTAGES = """() => {
  window.sawOutage = false;
  new MutationObserver(() => {
    window.sawOutage ||= Boolean(document.querySelector("[data-outage], .beside.stale"));
  }).observe(document.body, { subtree: true, childList: true, attributes: true });
}"""


def test_a_login_is_renewed_while_the_page_is_open(browser: Browser) -> None:
    """An open page has its token renewed in time, and shows neither a prompt nor an outage."""
    with (
        running(options=["--auth-token", "jwt,ttl=12s"]) as server,
        tab_of(browser, server.url) as tab,
    ):
        with Client(server.url) as client:
            client.auth.init(ROOT_PASSWORD)
        tab.page.goto(f"{tab.url}/#/topics")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.is_live()
        tab.page.evaluate(RECORD_OUTAGES)
        seen = {token_of(tab)}
        for number in range(3):
            with tab.page.expect_response("**/v1/auth/renew") as renewed:
                pass
            assert renewed.value.status == 200
            seen.add(renewed.value.json()["token"])
            with Client(server.url, auth=Password("root", ROOT_PASSWORD)) as root:
                root.topics.publish(f"after.renewal.{number}", b"1")
            tab.shows(f"after.renewal.{number}")
            tab.is_live()
        assert len(seen) == 4
        assert not tab.page.evaluate("window.sawOutage")
        expect(tab.page.get_by_role("dialog", name="Log in")).to_have_count(0)


def test_an_expired_login_prompts_for_the_password(browser: Browser) -> None:
    """Without renewal a password prompt covers the page, which then resumes where it was."""
    with (
        running(options=["--auth-token", "jwt,ttl=10s"]) as server,
        tab_of(browser, server.url) as tab,
    ):
        with Client(server.url) as client:
            client.topics.publish("kept", b"1")
            client.auth.init(ROOT_PASSWORD)
        tab.page.route("**/v1/auth/renew", lambda route: route.fulfill(status=401))
        tab.page.goto(f"{tab.url}/#/topics")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.shows("kept")
        expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()
        tab.page.unroute("**/v1/auth/renew")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.is_live()
        tab.shows("kept")
        expect(tab.page.get_by_role("dialog", name="Log in")).to_have_count(0)
        tab.complaints.clear()  # the browser notes the status 401


def test_an_insecure_open_member_shows_a_warning(browser: Browser) -> None:
    """With --insecure-open every page explains what that means, until authentication is on."""
    with (
        running(options=["--insecure-open"]) as server,
        tab_of(browser, server.url, bypass_csp=True) as tab,
    ):
        tab.open()
        banner = tab.page.get_by_role("region", name="Security warning")
        expect(banner).to_be_visible()
        expect(tab.page.get_by_role("heading", level=1)).to_be_visible()  # The page comes later.
        assert tab.violations() == []
        expect(banner).to_contain_text("Anyone who can reach this member has full access")
        expect(banner).to_contain_text("coordctl auth init")
        banner.get_by_role("link", name="enable authentication").click()
        tab.page.get_by_role("button", name="Turn on…").click()
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Password for root").fill(ROOT_PASSWORD)
        dialog.get_by_role("button", name="Turn on").click()
        expect(banner).to_have_count(0)
        expect(tab.page.locator("nav")).to_contain_text("root")


def test_a_login_survives_its_member(browser: Browser, guarded: ClusterProcess) -> None:
    """When the member that served the page dies, the page continues at another one, logged in."""
    member = guarded.members[2]
    with tab_of(browser, member.url) as tab:
        tab.page.goto(f"{tab.url}/#/locks")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.is_live()
        tab.is_complete()
        member.kill()
        expect(tab.fact("member")).not_to_have_text(member.name)
        tab.is_live()
        tab.shows("nightly")
        member.start()


def test_a_user_changes_their_own_password(tab: Tab, guarded: ClusterProcess) -> None:
    """A wrong current password is reported. After the change the page stays logged in, even if
    its old token is refused before the new one arrives."""
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_user("changer", "first")
        root.auth.grant_role("changer", "viewing")
    tab.page.goto(f"{tab.url}/#/locks")
    log_in(tab, "changer", "first")
    tab.page.get_by_role("button", name="Change password…").click()
    dialog = tab.page.get_by_role("dialog", name="Change your password")
    dialog.get_by_label("New password").fill("second")
    dialog.get_by_label("Confirm password").fill("second")
    submit = dialog.get_by_role("button", name="Change password")
    dialog.get_by_label("Current password").fill("wrong")
    submit.click()
    expect(dialog.get_by_role("alert")).to_contain_text("is incorrect")
    dialog.get_by_label("Current password").fill("first")
    logins: list[Route] = []
    tab.page.route("**/v1/auth/login", lambda route: logins.append(route))
    with tab.page.expect_websocket() as opened:  # The page tries its old token once more.
        submit.click()
    while not (logins and opened.value.is_closed()):
        tab.page.wait_for_timeout(10)
    expect(tab.page.locator(".state")).to_have_attribute("data-state", "disconnected")
    expect(dialog).to_be_visible()
    logins[0].continue_()
    expect(dialog).to_be_hidden()
    tab.page.reload()
    tab.shows("nightly")
    with Client(*guarded.urls, auth=Password("changer", "second")) as changer:
        assert changer.auth.whoami().user == "changer"


def test_a_team_starts_in_its_own_namespace(tab: Tab, guarded: ClusterProcess) -> None:
    """In the default one, every page would be a refusal."""
    proof = Password("root", ROOT_PASSWORD)
    with Client(*guarded.urls, auth=proof, namespace="shop", connect_timeout=60) as root:
        root.namespaces.add("shop")
        root.auth.add_user("clerk", VIEWER_PASSWORD)
        root.auth.grant_role("clerk", "shop-read")
        with root.locks.lock("stocktaking"):
            tab.page.goto(f"{tab.url}/#/locks")
            log_in(tab, "clerk", VIEWER_PASSWORD)
            expect(tab.page.get_by_role("main")).to_contain_text("stocktaking")


def test_the_overview_of_a_team_has_no_empty_cards(tab: Tab, guarded: ClusterProcess) -> None:
    """It names the missing permission, instead of figures that never load."""
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD), connect_timeout=60) as root:
        root.namespaces.add("pay")
        root.auth.add_user("cashier", VIEWER_PASSWORD)
        root.auth.grant_role("cashier", "pay-read")
    tab.page.goto(f"{tab.url}/?namespace=pay")
    log_in(tab, "cashier", VIEWER_PASSWORD)
    tab.shows("require the cluster:read permission", "No services are registered")
    for title in ("Other data", "Cluster traffic"):
        expect(tab.content).not_to_contain_text(title)


def test_a_key_permission_is_granted_and_revoked(tab: Tab, guarded: ClusterProcess) -> None:
    """The form grants the chosen access to a prefix; a permission for a binary key is revoked."""
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_role("editing")
        root.auth.allow_keys("editing", "read", prefix=b"\xfe")
        tab.page.goto(f"{tab.url}/#/access/role/editing")
        log_in(tab, "root", ROOT_PASSWORD)
        tab.shows("read keys", "0xfe*")
        tab.content.get_by_role("button", name="Revoke…").click()
        tab.page.get_by_role("dialog").get_by_role("button", name="Revoke permission").click()
        tab.lacks("0xfe*")
        tab.content.get_by_role("button", name="Grant permission…").click()
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("Access").select_option(label="read and write")
        dialog.get_by_label("Key", exact=True).fill("grün/")
        dialog.get_by_role("button", name="Grant").click()
        tab.shows("read and write keys", "grün/*")


def test_a_role_is_revoked_after_a_confirmation(tab: Tab, guarded: ClusterProcess) -> None:
    """The dialog names the role and the user."""
    with Client(*guarded.urls, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_role("interim")
        root.auth.add_user("intern", ROOT_PASSWORD)
        root.auth.grant_role("intern", "interim")
    tab.page.goto(f"{tab.url}/#/access/user/intern")
    log_in(tab, "root", ROOT_PASSWORD)
    tab.content.get_by_role("button", name="Revoke…").click()
    dialog = tab.page.get_by_role("dialog", name="Revoke the role interim from intern?")
    dialog.get_by_role("button", name="Revoke role").click()
    tab.shows("This user has no roles")


def test_a_login_works_without_the_member_that_served_the_page(browser: Browser) -> None:
    """The page logs in over another member's WebSocket."""
    with running_cluster() as cluster:
        member = cluster.followers()[0]
        with tab_of(browser, member.url) as tab:
            tab.open("topics")
            tab.is_complete()
            member.kill()
            with Client(cluster.leader().url) as client:
                client.topics.publish("kept", b"1")
                client.auth.init(ROOT_PASSWORD)
            log_in(tab, "root", ROOT_PASSWORD)
            tab.is_live()
            tab.shows("kept")
            expect(tab.page.locator("nav")).to_contain_text("root")
