"""The examples of the browser guide run as printed, in a real browser and on another origin."""

import os
import re
import shlex
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, Route, expect

from coordinator_sdk import Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.dashboard.browser import headless, tab_of
from tests.docs.blocks import blocks, is_taken
from tests.docs.programs import Background, run
from tests.shape.source import ROOT
from tests.support.nodejs import bundle, install_client
from tests.support.waiting import block_until

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]
GUIDE = ROOT / "docs/howto/browser.md"
ACCOUNTS = """
from fastapi import Cookie, HTTPException

def current_user(user: str = Cookie("")):
    if not user:
        raise HTTPException(401)
    return user
"""
ADMIN = Password("root", "secret")
SHIPPED = "Your order has shipped"
SHOW = "(text) => (document.body.appendChild(document.createElement('li')).textContent = text)"


def printed(program: str) -> list[str]:
    """Return the arguments of the guide's commands for a program."""
    return re.findall(rf"^\$ {program} (.+)$", GUIDE.read_text("utf-8"), re.MULTILINE)


def save_files(folder: Path, url: str) -> None:
    """Save the guide's files, pointed at a member."""
    for name, text in blocks(GUIDE).items():
        located = text.replace("keys.json", str(folder / "keys.json"))
        (folder / name).write_text(located.replace("http://127.0.0.1:2379", url))


def coordctl(member: CoordinatorProcess, arguments: str) -> None:
    """Run a command that must succeed."""
    words = ("--endpoints", member.url, *shlex.split(arguments))
    run(ROOT, {}, "-m", "coordinator.cli.coordctl", *words)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    """One browser for all tests."""
    with headless() as started:
        yield started


@pytest.fixture
def origin(tmp_path: Path) -> Iterator[str]:
    """The URL of a web server for the test's folder."""
    (tmp_path / "favicon.ico").touch()
    handler = partial(SimpleHTTPRequestHandler, directory=str(tmp_path))
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as http:
        threading.Thread(target=http.serve_forever, args=(0.01,), daemon=True).start()
        yield f"http://127.0.0.1:{http.server_port}"
        http.shutdown()


@pytest.fixture
def member(origin: str, tmp_path: Path) -> Iterator[CoordinatorProcess]:
    """A member with the guide's flags and its first message; the guide's files point at it."""
    options = printed("coordinator serve")[0].replace("http://127.0.0.1:8080", origin).split()
    with running(options=options) as started:
        save_files(tmp_path, started.url)
        coordctl(started, printed("coordctl")[0])
        yield started


def test_the_page_shows_each_message_once(
    browser: Browser, origin: str, member: CoordinatorProcess
) -> None:
    """It resumes after a restart of the member."""
    with tab_of(browser, origin) as tab:
        tab.page.goto(origin)
        items, state = tab.page.locator("li"), tab.page.locator("#state")
        expect(items).to_have_text(["orders.created: bread"])
        member.stop()
        expect(state).to_have_text("Disconnected")
        member.start()
        with Client(member.url) as client:
            client.topics.publish("orders.paid", "<b>tea</b>")
        expect(items).to_have_text(["orders.created: bread", "orders.paid: <b>tea</b>"])
        expect(state).to_have_text("Connected")


@pytest.fixture
def port() -> int:
    """The port of the application."""
    return free_port()


@pytest.fixture
def guarded(port: int, tmp_path: Path) -> Iterator[CoordinatorProcess]:
    """A member with the guide's issuer and role, and a notification each for Ana and Bob."""
    run(tmp_path, {}, "-c", blocks(GUIDE)["make_keys.py"])
    member_port = free_port()
    save_files(tmp_path, f"http://127.0.0.1:{member_port}")
    options = printed("coordinator serve")[1].replace("8080", str(port))
    options = options.replace("issuers.toml", str(tmp_path / "issuers.toml"))
    with running(port=member_port, options=options.split()) as started:
        for command in printed("coordctl")[1:]:
            coordctl(started, command)
        with Client(started.url) as client:
            client.topics.publish("users.app:bob", "private")
            client.auth.init("secret")
        yield started


@contextmanager
def application(name: str, folder: Path, port: int, **variables: str) -> Iterator[None]:
    """Run one of the guide's applications, with a login that trusts a cookie."""
    (folder / "accounts.py").write_text(ACCOUNTS)
    arguments = ("-m", "uvicorn", f"{name}:app", f"--port={port}")
    with Background(folder, {**os.environ, **variables}, *arguments):
        block_until("the application", lambda: is_taken(port))
        yield


@contextmanager
def page_of_ana(browser: Browser, port: int, script: Path) -> Iterator[Page]:
    """Open a page of the application with a script; only HTTP errors may occur in it."""
    url = f"http://127.0.0.1:{port}"
    with tab_of(browser, url) as tab:
        tab.page.context.add_cookies([{"name": "user", "value": "ana", "url": url}])
        tab.page.goto(f"{url}/openapi.json")
        tab.page.add_script_tag(content=bundle(script))
        yield tab.page
        tab.complaints = [text for text in tab.complaints if "Failed to load resource" not in text]


def fail_next(page: Page, path: str) -> list[str]:
    """Answer the next request for a path with 502; the returned list receives its URL."""
    failed: list[str] = []

    def fail(route: Route) -> None:
        failed.append(route.request.url)
        route.fulfill(status=502, body="Bad Gateway")

    page.route(re.compile(path), fail, times=1)
    return failed


def test_a_user_reads_her_own_topic_directly(
    browser: Browser, guarded: CoordinatorProcess, port: int, tmp_path: Path
) -> None:
    """A 502 from the token route is retried, both at first and after the token has expired."""
    install_client(tmp_path)
    with (
        application("direct", tmp_path, port),
        page_of_ana(browser, port, tmp_path / "direct.js") as page,
    ):
        failed = fail_next(page, "/coordinator-token")
        page.evaluate(f"void bundled.followNotifications('ana', {SHOW})")
        expect(page.locator("li")).to_have_text([SHIPPED])
        assert failed

        guarded.stop()
        failed = fail_next(page, "/coordinator-token")
        page.evaluate("() => { const { now } = Date; Date.now = () => now() + 3_600_000; }")
        guarded.start()
        large = "\N{EURO SIGN}" * 20_000
        with Client(guarded.url, auth=ADMIN) as client:
            client.topics.publish("users.app:ana", large)
        expect(page.locator("li")).to_have_text([SHIPPED, large])
        assert failed

        refusal = f"(user) => bundled.followNotifications(user, {SHOW}).catch(({{code}}) => code)"
        assert page.evaluate(refusal, "bob") == "permission_denied"
        page.context.clear_cookies()
        assert page.evaluate(refusal, "ana") == "unauthenticated"


def test_a_user_reads_her_own_topic_through_the_relay(
    browser: Browser, guarded: CoordinatorProcess, port: int, tmp_path: Path
) -> None:
    """The page resumes after a deployment with a 502, and leaves no subscription behind."""
    variables = {"COORDINATOR_ENDPOINTS": guarded.url, "COORDINATOR_USER": "relay:secret"}
    with Client(guarded.url, auth=ADMIN) as client, ExitStack() as relay:
        client.auth.add_role("relay")
        client.auth.add_user("relay", "secret")
        client.auth.grant_role("relay", "relay")
        grant = "role grant-permission relay topic:read default users.*"
        coordctl(guarded, f"--user root:secret {grant}")
        relay.enter_context(application("relay", tmp_path, port, **variables))
        with page_of_ana(browser, port, tmp_path / "relay.js") as page:
            page.evaluate(f"bundled.followNotifications({SHOW})")
            expect(page.locator("li")).to_have_text([SHIPPED])
            failed = fail_next(page, "/notifications")
            relay.close()
            client.topics.publish("users.app:bob", "private")
            client.topics.publish("users.app:ana", "two\n\nlines")
            relay.enter_context(application("relay", tmp_path, port, **variables))
            expect(page.locator("li")).to_have_text([SHIPPED, "two lines"])
            assert failed
            assert len(client.topics.subscribers()) == 1
        block_until("the end of the subscription", lambda: not client.topics.subscribers())
