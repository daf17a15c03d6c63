"""The site of the browser guide: its member, both of its applications, and nginx."""

import os
import re
import shlex
import ssl
import subprocess
import sys
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from http.client import HTTPResponse, HTTPSConnection
from pathlib import Path

from playwright.sync_api import Browser, BrowserContext, Page

from coordinator_sdk import Password, user_topic
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port, running
from tests.dashboard.browser import PATIENCE_MS
from tests.deploy.nginx import nginx
from tests.docs.blocks import blocks, is_taken
from tests.docs.programs import Background, run
from tests.shape.source import ROOT
from tests.support.certificates import Authority
from tests.support.nodejs import bundle, install_client
from tests.support.waiting import block_until

GUIDE = ROOT / "docs/building/browser.md"
ACCOUNTS = """
from fastapi import Cookie, HTTPException

def current_user(user: str = Cookie("")):
    if not user:
        raise HTTPException(401)
    return int(user) if user.isdigit() else user
"""
APPLICATION = """
import direct
from fastapi.responses import HTMLResponse
from relay import app

app.get("/")(lambda: HTMLResponse("<!doctype html><title>Shop</title><body>"))
app.mount("/", direct.app)
"""
FOLLOW = """([user, design]) => {
  const show = (text) => {
    document.body.appendChild(document.createElement("li")).textContent = text;
  };
  window.stopper = new AbortController();
  const rest = design === "direct" ? [stopper] : [];
  bundled.followNotifications(user, show, ...rest)?.then(() => (document.title = "Returned"));
}"""


def printed(program: str) -> list[str]:
    """Return the arguments of the guide's commands for a program."""
    return re.findall(rf"^\$ {program} (.+)$", GUIDE.read_text("utf-8"), re.MULTILINE)


def save_files(folder: Path, url: str) -> None:
    """Save the guide's files, pointed at a member."""
    for name, text in blocks(GUIDE).items():
        located = re.sub(r"(/etc/coordinator/)?keys\.json", str(folder / "keys.json"), text)
        (folder / name).write_text(located.replace("http://127.0.0.1:2379", url))


def coordctl(member: CoordinatorProcess, arguments: str) -> None:
    """Run a command that must succeed."""
    words = ("--endpoints", member.url, *shlex.split(arguments))
    run(ROOT, {}, "-m", "coordinator.cli.coordctl", *words)


class Shop:
    """The site, with a login that trusts a cookie.

    Attributes:
        admin: A client of the member that is logged in as root.
        port: The port of nginx.
        application: Closing this kills the application.
    """

    def __init__(self, folder: Path, member: CoordinatorProcess, admin: Client, port: int) -> None:
        self.member = member
        self.admin = admin
        self.port = port
        self.application = ExitStack()
        self._folder = folder
        self._url = f"https://localhost:{port}"
        self._application_port = free_port()
        self._scripts = {name: bundle(folder / f"{name}.js") for name in ("direct", "relay")}
        authority = Authority(folder)
        authority.issue("shop", ["localhost"])
        self._tls = ssl.create_default_context(cafile=authority.file)
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT

    def restart_application(self) -> None:
        """Start the application, after killing it if it runs."""
        self.application.close()
        port = self._application_port
        variables = {"COORDINATOR_ENDPOINTS": self.member.url, "COORDINATOR_USER": "relay:secret"}
        options = (f"--port={port}", "--header=served-by:shop", "--log-level=critical")
        self.application.enter_context(
            Background(
                self._folder, {**os.environ, **variables}, "-m", "uvicorn", "shop:app", *options
            )
        )
        block_until("the application", lambda: is_taken(port))

    def proxy(self) -> AbstractContextManager[None]:
        """Run nginx with the guide's configuration."""
        replacements = {
            "127.0.0.1:2379;": f"127.0.0.1:{self.member.port};",
            "127.0.0.1:8000;": f"127.0.0.1:{self._application_port};",
            "listen 443": f"listen 127.0.0.1:{self.port}",
            "shop.example.com": "localhost",
            "/etc/nginx": str(self._folder),
        }
        return nginx(self._folder, blocks(GUIDE)["shop.conf"], replacements, self.port)

    def notify(self, user: int | str, *payloads: str | bytes) -> None:
        """Publish notifications for a user."""
        for payload in payloads:
            self.admin.topics.publish(user_topic("users.{user}", f"app:{user}"), payload)

    @contextmanager
    def visit(self, browser: Browser, user: int | str) -> Iterator[BrowserContext]:
        """Open a browser profile in which a user is logged in; no script in it may throw."""
        errors: list[str] = []
        with closing(browser.new_context(ignore_https_errors=True)) as context:
            context.set_default_timeout(PATIENCE_MS)
            context.on("weberror", lambda event: errors.append(str(event.error)))
            self.log_in(context, user)
            yield context
        assert not errors

    def log_in(self, context: BrowserContext, user: int | str) -> None:
        """Replace the login of all tabs of a profile."""
        context.add_cookies([{"name": "user", "value": str(user), "url": self._url}])

    def follow(self, page: Page, design: str, user: int | str) -> Page:
        """Load the site in a tab, and list the user's notifications with one of the scripts."""
        page.goto(self._url)
        page.add_script_tag(content=self._scripts[design])
        page.evaluate(FOLLOW, [user, design])
        return page

    @contextmanager
    def request(self, method: str, path: str, headers: dict[str, str]) -> Iterator[HTTPResponse]:
        """Send a request to nginx on a new connection, without normalizing its path."""
        with closing(HTTPSConnection("localhost", self.port, context=self._tls)) as connection:
            connection.request(method, path, headers=headers)
            with connection.getresponse() as response:
                yield response


@contextmanager
def open_shop(folder: Path) -> Iterator[Shop]:
    """Follow the guide up to the start of nginx."""
    port, member_port = free_port(), free_port()
    save_files(folder, f"http://127.0.0.1:{member_port}")
    (folder / "accounts.py").write_text(ACCOUNTS)
    (folder / "shop.py").write_text(APPLICATION)
    run(folder, {}, "make_keys.py")
    install_client(folder)
    options = printed("coordinator serve")[1].replace("issuers.toml", str(folder / "issuers.toml"))
    options = options.replace("https://shop.example.com", f"https://localhost:{port}")
    # A page that was loaded over TLS would ignore a member's URL without TLS.
    advertised = {"COORDINATOR_ADVERTISE_CLIENT_URLS": f"https://127.0.0.1:{member_port}"}
    with running(port=member_port, options=options.split(), environment=advertised) as member:
        init = [sys.executable, "-m", "coordinator.cli.coordctl", "--endpoints", member.url]
        subprocess.run([*init, "auth", "init", "--interactive=false"], input=b"secret", check=True)
        for command in printed("coordctl")[1:]:
            coordctl(member, f"--user root:secret {command}")
        with Client(member.url, auth=Password("root", "secret")) as admin:
            admin.auth.add_role("relay")
            admin.auth.add_user("relay", "secret")
            admin.auth.grant_role("relay", "relay")
            for permission in ("topic:read default users.*", "session:open"):
                coordctl(member, f"--user root:secret role grant-permission relay {permission}")
            shop = Shop(folder, member, admin, port)
            with shop.application:
                shop.restart_application()
                yield shop
