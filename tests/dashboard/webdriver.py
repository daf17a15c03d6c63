"""Firefox and WebKitGTK, driven by the W3C WebDriver protocol.

Playwright needs its own builds of these browsers, which no package manager has.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

import httpx

from coordinator_sdk.testing import free_port
from tests.dashboard.browser import ROOT, WEB, needed
from tests.deploy.programs import program
from tests.docs.blocks import is_taken
from tests.support.waiting import block_until

ENTER = "\ue007"
ESCAPE = "\ue00c"
OFFLINE = {
    "app.update.enabled": False,
    "datareporting.healthreport.uploadEnabled": False,
    "datareporting.policy.dataSubmissionEnabled": False,
    "network.captive-portal-service.enabled": False,
    "network.connectivity-service.enabled": False,
    "network.dns.disabled": True,
    "network.manage-offline-status": False,
    "network.proxy.type": 0,
    "toolkit.telemetry.enabled": False,
}
"""With these preferences, Firefox contacts only the addresses that a test gives it."""
RECORD_ERRORS = """
window.errors = [];
addEventListener("error", (event) => errors.push(event.message));
addEventListener("unhandledrejection", (event) => errors.push(String(event.reason)));
addEventListener("securitypolicyviolation", (event) => errors.push(event.violatedDirective));
"""


class Window:
    """A browser window. Elements are named by CSS selectors, and are waited for."""

    def __init__(self, session: httpx.Client) -> None:
        self._session = session

    def open(self, url: str) -> None:
        """Load a page, and record its errors from then on."""
        self._send("url", url="about:blank")
        self._send("url", url=url)
        self.run(RECORD_ERRORS)

    def run(self, script: str, *arguments: object) -> Any:
        """Run the body of a function in the page, and return its awaited result."""
        return self._send("execute/sync", script=script, args=arguments)

    def text(self, selector: str) -> str | None:
        """Return the text of the first matching element; None if there is none."""
        found: str | None = self.run(
            "return document.querySelector(arguments[0])?.textContent ?? null", selector
        )
        return found

    def shows(self, selector: str, text: str = "") -> None:
        """Wait until an element exists and contains a text."""

        def is_shown() -> bool:
            found = self.text(selector)
            return found is not None and text in found

        try:
            block_until(f"{text!r} in {selector}", is_shown)
        except BaseException as error:
            error.add_note(f"The page shows: {self.text('main')}")
            raise

    def click(self, selector: str) -> None:
        """Click an element with the mouse."""
        self._send(f"element/{self._find(selector)}/click")

    def type(self, selector: str, keys: str) -> None:
        """Focus an element, and press keys."""
        self._send(f"element/{self._find(selector)}/value", text=keys)

    def _find(self, selector: str) -> str:
        self.shows(selector)
        (element,) = self._send("element", using="css selector", value=selector).values()
        return str(element)

    def _send(self, command: str, **parameters: object) -> Any:
        answer = self._session.post(command, json=parameters)
        assert answer.is_success, answer.text
        return answer.json()["value"]


@contextmanager
def firefox() -> Iterator[Window]:
    """Run the system's Firefox without a screen."""
    binary = _installed("firefox-esr", "firefox")
    fetch = "make compat-applications NAMES=geckodriver"
    driver = program(ROOT, "geckodriver/bin/geckodriver", fetch)
    options = {"binary": os.path.realpath(binary), "args": ["-headless"], "prefs": OFFLINE}
    with _driven([str(driver)], {"moz:firefoxOptions": options}, {}) as window:
        yield window


@contextmanager
def webkit() -> Iterator[Window]:
    """Run WebKitGTK on a virtual screen. In this locale, it reports an invalid language."""
    driver = _installed("WebKitWebDriver")
    screen = [_installed("Xvfb"), "-displayfd", "1", "-screen", "0", "1400x1000x24"]
    with subprocess.Popen([*screen, "-nolisten", "tcp"], stdout=subprocess.PIPE) as server:
        try:
            assert server.stdout is not None
            variables = {
                "DISPLAY": f":{int(server.stdout.readline())}",
                "LC_ALL": "C.UTF-8",
                "WEBKIT_DISABLE_COMPOSITING_MODE": "1",
            }
            with _driven([driver], {}, variables) as window:
                yield window
        finally:
            server.terminate()


def _installed(*names: str) -> str:
    found = next(filter(None, map(shutil.which, names)), None)
    if found is None:
        needed(f"{names[0]} is not installed: make test-nightly PARTS=incidents")
    assert found is not None
    return found


@contextmanager
def _driven(
    command: Sequence[str], capabilities: Mapping[str, object], variables: Mapping[str, str]
) -> Iterator[Window]:
    """Run a driver and its browser, and check that the last page has had no error."""
    if not (WEB / "dist" / "index.html").is_file():
        needed("the dashboard is not built: make dashboard")
    port = free_port()
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home,
        subprocess.Popen(
            [*command, "--host=127.0.0.1", f"--port={port}"],
            env={"PATH": os.environ["PATH"], "HOME": home, "TMPDIR": home, **variables},
            start_new_session=True,
        ) as driver,
        httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=120, trust_env=False) as http,
    ):
        try:
            block_until("the driver", lambda: is_taken(port))
            answer = http.post("session", json={"capabilities": {"alwaysMatch": capabilities}})
            assert answer.is_success, answer.text
            http.base_url = http.base_url.join(f"session/{answer.json()['value']['sessionId']}")
            window = Window(http)
            yield window
            assert window.run("return window.errors") == []
        finally:
            os.killpg(driver.pid, signal.SIGKILL)
