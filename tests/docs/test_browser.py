"""The examples of the browser guide run as printed, in a real browser and on another origin."""

import re
import shlex
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import Browser, expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, running
from tests.dashboard.browser import headless, tab_of
from tests.docs.blocks import blocks
from tests.docs.programs import run
from tests.shape.source import ROOT
from tests.support.nodejs import bundle, install_client

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]
GUIDE = ROOT / "docs/howto/browser.md"


def printed(program: str) -> str:
    """Return the arguments of the guide's command for a program."""
    (arguments,) = re.findall(rf"^\$ {program} (.+)$", GUIDE.read_text("utf-8"), re.MULTILINE)
    return str(arguments)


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
    options = printed("coordinator serve").replace("http://127.0.0.1:8080", origin).split()
    with running(options=options) as started:
        for name, text in blocks(GUIDE).items():
            (tmp_path / name).write_text(text.replace("http://127.0.0.1:2379", started.url))
        coordctl(started, printed("coordctl"))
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


def test_the_client_needs_only_the_permission_to_subscribe(
    browser: Browser, origin: str, member: CoordinatorProcess, tmp_path: Path
) -> None:
    """It fetches its token from the page's own server."""
    for command in (
        "role add pages",
        "role grant-permission pages topic:subscribe default orders.*",
        "user add page:secret",
        "user grant-role page pages",
        "user add root:secret",
        "auth enable",
    ):
        coordctl(member, command)
    credentials = {"user": "page", "password": "secret"}
    login = httpx.post(f"{member.url}/v1/auth/login", json=credentials, trust_env=False)
    (tmp_path / "coordinator-token").write_text(login.json()["token"])
    (tmp_path / "index.html").write_text("<!doctype html>")
    install_client(tmp_path)
    with tab_of(browser, origin) as tab:
        tab.page.goto(origin)
        tab.page.add_script_tag(content=bundle(tmp_path / "orders.js"))
        first = "new Promise((show, fail) => bundled.followOrders(show).catch(fail))"
        assert tab.page.evaluate(first) == "bread"
