"""A page holds only what its current user may see, and a logout succeeds or says that it failed."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, Locator, expect
from websockets.exceptions import ConnectionClosed
from websockets.sync.server import ServerConnection, serve

from coordinator_sdk import TLS, Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, CoordinatorProcess, running
from tests.dashboard.browser import Tab, tab_of
from tests.dashboard.steps import log_in, token_of
from tests.support import production
from tests.support.production import ROOT_PASSWORD, ProductionCluster
from tests.support.waiting import PATIENCE_SECONDS, block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(240)]

SECRET = "only-for-root"
VIEWS = ("lock:read", "service:read", "election:read", "topic:subscribe")


@pytest.fixture(scope="module")
def server() -> Iterator[CoordinatorProcess]:
    """A member with a secret, which the role `reading` may read, and a user without a role."""
    with running(options=[f"--password-cost={production.PASSWORD_COST}"]) as made:
        with Client(made.url) as client:
            client.kv.put("secret", SECRET)
            client.topics.publish("secrets", SECRET)
            client.services.register_permanent("vault", instance=SECRET, address="10.0.0.1")
            client.auth.add_role("reading")
            client.auth.allow_keys("reading", "read", key="secret")
            for action in VIEWS:
                client.auth.allow("reading", action)
            client.auth.add_user("ana", "of ana")
            client.auth.init(ROOT_PASSWORD)
        yield made


def login_form(tab: Tab) -> Locator:
    return tab.page.get_by_role("dialog", name="Log in")


def another(tab: Tab) -> Tab:
    """Open a tab that shares the login."""
    return Tab(tab.page.context.new_page(), tab.url)


def enter(tab: Tab, path: str, user: str = "root", password: str = ROOT_PASSWORD) -> None:
    tab.page.goto(f"{tab.url}/#/{path}")
    log_in(tab, user, password)
    expect(tab.page.locator("nav .who")).to_contain_text(user)
    tab.is_complete()


def test_a_logout_empties_every_tab(browser: Browser, server: CoordinatorProcess) -> None:
    """Neither a value nor an open dialog remains for the next user."""
    with tab_of(browser, server.url) as first:
        enter(first, "locks")
        second, third = another(first), another(first)
        second.open("keys", "key", "secret")
        second.content.get_by_role("button", name="Edit…").click()
        third.open("access")
        third.shows("reading")
        first.page.get_by_role("button", name="Log out").click()
        for tab, text in ((second, SECRET), (third, "reading")):
            expect(login_form(tab)).to_be_visible()
            assert text not in tab.page.content()
            expect(tab.page.locator("textarea")).to_have_count(0)
        log_in(second, "ana", "of ana")
        for tab, text in ((second, SECRET), (third, "reading")):
            expect(tab.page.locator("nav .who")).to_contain_text("ana")
            expect(tab.content.get_by_role("alert").first).to_be_visible()
            assert text not in tab.page.content()


def test_a_login_of_another_user_empties_every_tab(
    browser: Browser, server: CoordinatorProcess
) -> None:
    """The first user's token is still valid, but the browser no longer has it."""
    with tab_of(browser, server.url) as first:
        enter(first, "keys/key/secret")
        first.shows(SECRET)
        first.page.evaluate("localStorage.removeItem('coordinatorToken')")
        enter(another(first), "locks", "ana", "of ana")
        expect(first.page.locator("nav .who")).to_contain_text("ana")
        assert SECRET not in first.page.content()


def test_the_token_of_another_application_is_left_alone(
    browser: Browser, server: CoordinatorProcess
) -> None:
    """Another application was served at this port before."""
    with tab_of(browser, server.url) as tab:
        tab.page.add_init_script("localStorage.token ??= 'foreign'")
        enter(tab, "locks")
        assert tab.page.evaluate("localStorage.token") == "foreign"


@pytest.mark.parametrize("path", ["keys/key/secret", "topics/secrets", "services/vault"])
def test_a_refusal_replaces_the_value(
    browser: Browser, server: CoordinatorProcess, path: str
) -> None:
    user = path.partition("/")[0]
    with Client(server.url, auth=Password("root", ROOT_PASSWORD)) as root:
        root.auth.add_user(user, "brief")
        root.auth.grant_role(user, "reading")
        with tab_of(browser, server.url) as tab:
            enter(tab, path, user, "brief")
            tab.shows(SECRET)
            root.auth.revoke_role(user, "reading")
            tab.lacks(SECRET)


@pytest.fixture
def secured(tmp_path: Path) -> Iterator[ClusterProcess]:
    """Three members with TLS and authentication."""
    with ProductionCluster(tmp_path) as cluster:
        yield cluster


def root_of(cluster: ClusterProcess) -> Client:
    tls, auth = TLS(ca=production.certificate("ca")), Password("root", ROOT_PASSWORD)
    return Client(*cluster.urls, tls=tls, auth=auth, connect_timeout=60)


def is_valid(member: CoordinatorProcess, token: str) -> bool:
    context = production.client_context()
    headers = {"authorization": f"Bearer {token}"}
    answer = httpx.get(f"{member.url}/v1/locks", headers=headers, verify=context, timeout=30)
    assert answer.status_code in (200, 401)
    return answer.is_success


def fail_over(tab: Tab, cluster: ClusterProcess) -> None:
    """Kill the first member, which served the page."""
    cluster.members[0].kill()
    expect(tab.fact("member")).not_to_have_text(cluster.members[0].name)
    cluster.leader()


def test_a_restricted_role_uses_the_main_pages_through_a_failover(
    browser: Browser, secured: ClusterProcess
) -> None:
    """The user sees and changes only what the role allows, at the first member and at the next."""
    with (
        root_of(secured) as root,
        tab_of(browser, secured.urls[0], ignore_https_errors=True) as tab,
    ):
        root.auth.add_role("shop")
        for action in (*VIEWS, "topic:publish"):
            root.auth.allow("shop", action, name="shop*")
        root.auth.add_user("clerk", "of the clerk")
        root.auth.grant_role("clerk", "shop")
        for name in ("shop", "payroll"):
            root.services.register_permanent(name, instance="one", address="10.0.0.1")
            root.locks.lock(name, ttl=120).acquire()
            root.elections.lead(name, ttl=120).campaign()
            root.topics.publish(name, b"first")
        enter(tab, "overview", "clerk", "of the clerk")
        for stage in ("before", "after"):
            for panel in ("services", "locks", "elections", "topics"):
                tab.go(panel)
                tab.content.get_by_role("link", name="shop").first.wait_for()
                tab.lacks("payroll")
                tab.go(panel, "shop")
                tab.shows({"services": "10.0.0.1", "topics": "first"}.get(panel, "Fencing token"))
                expect(tab.content.get_by_role("button", name="…")).to_have_count(0)
            tab.content.get_by_label("Message", exact=True).fill(stage)
            tab.content.get_by_role("button", name="Publish").click()
            expect(tab.fact("tail")).to_contain_text(stage)
            if stage == "before":
                fail_over(tab, secured)
        assert len(root.topics.read("shop").messages) == 3


def test_logins_logouts_and_downloads_follow_a_failover(
    browser: Browser, secured: ClusterProcess
) -> None:
    with (
        root_of(secured) as root,
        tab_of(browser, secured.urls[0], ignore_https_errors=True) as tab,
    ):
        enter(tab, "cluster")
        token = token_of(tab)
        fail_over(tab, secured)
        with tab.page.expect_download() as download:
            tab.content.get_by_role("link", name="Download a snapshot").click()
        assert download.value.path().read_bytes().startswith(b"SQLite")
        assert download.value.suggested_filename.startswith("snapshot-")
        tab.go("metrics")
        tab.shows("coordinator_")
        tab.page.get_by_role("button", name="Log out").click()
        log_in(tab, "root", "wrong")
        expect(login_form(tab).get_by_role("alert")).to_be_visible()
        assert not is_valid(secured.members[1], token)
        log_in(tab, "root", ROOT_PASSWORD)
        tab.shows("coordinator_")
        root.auth.change_password("root", "reset")
        expect(login_form(tab)).to_be_visible()
        tab.complaints.clear()  # the browser notes the status 401


def test_a_logout_without_a_quorum_fails_and_is_retried(
    browser: Browser, secured: ClusterProcess
) -> None:
    """The page shows no data meanwhile, even after a reload."""
    with tab_of(browser, secured.urls[0], ignore_https_errors=True) as tab:
        enter(tab, "access")
        token = token_of(tab)
        for member in secured.members[1:]:
            member.kill()
        tab.page.get_by_role("button", name="Log out").click()
        for _ in ("at once", "after a reload"):
            expect(tab.page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
            expect(login_form(tab)).to_have_count(0)
            expect(tab.content).to_be_empty()
            tab.page.reload()
        secured.members[1].start(60)
        expect(login_form(tab)).to_be_visible(timeout=60_000)
        assert not is_valid(secured.members[1], token)
        tab.complaints.clear()  # the browser notes the status 503


@pytest.mark.nightly
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_an_unverified_address_gets_no_login_or_logout(
    browser: Browser, tmp_path: Path, scheme: str
) -> None:
    """From the browser's side, an advertised URL may lead to another program, or to none."""
    cluster = ClusterProcess(tmp_path)
    first, second, third = cluster.members
    reserved = socket.socket()
    reserved.bind(("127.0.0.1", 0))
    unverified = f"{scheme}://127.0.0.1:{reserved.getsockname()[1]}"
    second.options = [unverified if option == second.url else option for option in second.options]
    requests: list[str] = []
    with reserved, cluster, tab_of(browser, first.url) as tab:
        with Client(first.url, connect_timeout=60) as client:
            client.auth.init(ROOT_PASSWORD)
        enter(tab, "locks")
        tab.page.on("request", lambda request: requests.append(request.url))
        for member in (third, first):
            member.kill()
        tab.page.get_by_role("button", name="Log out").click()
        expect(tab.page.get_by_role("dialog").get_by_role("alert")).to_be_visible()
        first.start(60)
        expect(login_form(tab)).to_be_visible(timeout=60_000)
        first.kill()
        log_in(tab, "root", ROOT_PASSWORD)
        expect(login_form(tab).get_by_role("alert")).to_be_visible()
        tab.complaints.clear()  # the browser may note the status 503
    assert f"{first.url}/v1/auth/login" in requests
    assert not [url for url in requests if url.startswith(f"{unverified}/")]


@pytest.mark.nightly
def test_the_login_continues_and_ends_on_another_host(browser: Browser, tmp_path: Path) -> None:
    cluster = ClusterProcess(tmp_path)
    first = cluster.members[0]
    origin = first.url.replace("127.0.0.1", "localhost")
    first.options = [origin if option == first.url else option for option in first.options]
    with cluster, tab_of(browser, origin) as tab:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.auth.init(ROOT_PASSWORD)
        enter(tab, "cluster")
        token = token_of(tab)
        first.kill()
        expect(tab.fact("member")).not_to_have_text(first.name)
        with Client(*cluster.urls[1:], auth=Password("root", ROOT_PASSWORD)) as root:
            root.kv.put("after", b"the failover")
        with tab.page.expect_download() as download:
            tab.content.get_by_role("link", name="Download a snapshot").click()
        assert download.value.path().read_bytes().startswith(b"SQLite")
        tab.page.get_by_role("button", name="Log out").click()
        log_in(tab, "root", "wrong")
        expect(login_form(tab).get_by_role("alert")).to_be_visible()
        assert not is_valid(cluster.members[1], token)
        log_in(tab, "root", ROOT_PASSWORD)
        expect(tab.page.locator("nav .who")).to_contain_text("root")
        assert is_valid(cluster.members[1], token_of(tab))


@pytest.mark.threat("cross-site-attacks-on-the-dashboard")
def test_another_program_at_a_learned_port_gets_no_token(browser: Browser, tmp_path: Path) -> None:
    """A member advertises a port at which, from the browser's side, something else listens."""
    heard: list[str] = []

    def listen(connection: ServerConnection) -> None:
        assert connection.request is not None
        with suppress(ConnectionClosed, TimeoutError):
            heard.append(str(connection.request.headers))
            heard.append(str(connection.recv(PATIENCE_SECONDS)))

    with serve(listen, "127.0.0.1", 0, select_subprotocol=lambda _, offered: offered[0]) as other:
        threading.Thread(target=other.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{other.socket.getsockname()[1]}"
        cluster = ClusterProcess(tmp_path)
        first, second, third = cluster.members
        second.options = [url if option == second.url else option for option in second.options]
        with cluster, tab_of(browser, first.url) as tab:
            with Client(first.url, connect_timeout=60) as client:
                client.auth.init(ROOT_PASSWORD)
            enter(tab, "metrics")
            token = token_of(tab)
            for member in (third, first):
                member.kill()
            block_until("a second attempt", lambda: sum('"op"' in text for text in heard) > 1)
    assert not [text for text in heard if token in text or "cookie" in text.lower()]
