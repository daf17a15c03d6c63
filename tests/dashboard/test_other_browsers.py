"""The dashboard and the TypeScript client in Firefox and WebKitGTK."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import httpx
import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, running, running_cluster
from tests.dashboard.contents import HOSTILE, Contents
from tests.dashboard.places import PLACES
from tests.dashboard.webdriver import ENTER, ESCAPE, Window, firefox, webkit
from tests.support.nodejs import bundle, install_client
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(300)]

LIVE = ".state[data-state='live']"
LOGIN = "dialog[open][aria-labelledby='login-title']"
HOLDER = """
import { connect } from "coordinator-sdk";

export async function hold() {
  const client = await connect({ endpoints: location.origin });
  const { promise, resolve } = Promise.withResolvers();
  void client.locks.request("page", { ttlMs: 16_000 }, (lock) => {
    resolve({ client, lock });
    return new Promise(() => {});
  });
  return promise;
}
"""

in_firefox = pytest.mark.parametrize("window", [firefox], indirect=True)


@pytest.fixture(params=[firefox, webkit])
def window(request: pytest.FixtureRequest) -> Iterator[Window]:
    with request.param() as made:
        yield made


def test_every_page_is_shown(window: Window, cluster: ClusterProcess, contents: Contents) -> None:
    window.open(cluster.urls[0])
    window.shows(LIVE)
    window.shows("main", HOSTILE)
    for panel, *parts in PLACES:
        window.run("location.hash = arguments[0]", "/".join(["#", panel, *parts]))
        window.shows(f"main[data-panel='{panel}']:not(:has([aria-busy='true'])) h1")
        if panel in ("overview", "metrics"):
            window.shows("main canvas")
    assert window.run("return window.errors") == []
    window.open(f"{cluster.urls[0]}/docs")
    rendered = "return document.querySelector('rapi-doc')?.shadowRoot?.textContent ?? ''"
    block_until("the API explorer", lambda: "/v1/locks" in window.run(rendered))


@in_firefox
def test_a_lock_appears_and_is_released_by_force(
    window: Window, cluster: ClusterProcess, client: Client
) -> None:
    window.open(f"{cluster.urls[0]}/#/locks")
    window.shows(LIVE)
    lock = client.locks.lock("jammed", owner="sleeper").acquire()
    window.click("main a[href$='/locks/jammed']")
    window.click("main button.danger")
    window.type("dialog[open] .stack input", "asleep")
    window.type("dialog[open] form > input", "jammed")
    window.click("dialog[open] button[type='submit']:enabled")
    window.shows("main", "This lock is not held")
    block_until("the loss", lock.lost.is_set)
    assert "asleep" in lock.reason_lost


@in_firefox
def test_the_login_form_survives_escape(window: Window) -> None:
    """Firefox closes a dialog at the second Escape, even if the page cancels that."""
    with running() as server:
        with Client(server.url) as client:
            client.topics.publish("kept", b"1")
            client.auth.init("of root")
        window.open(f"{server.url}/#/topics")
        for _ in range(3):
            window.type(f"{LOGIN} input", ESCAPE)
        window.type(f"{LOGIN} input", "root")
        window.type(f"{LOGIN} input[type='password']", f"of root{ENTER}")
        window.shows("main", "kept")
        assert window.text(LOGIN) is None


@in_firefox
@pytest.mark.parametrize("has_failed_over", [False, True])
def test_a_logout_revokes_the_login_and_empties_the_page(
    window: Window, has_failed_over: bool
) -> None:
    with running_cluster() as cluster:
        member, other = cluster.followers()
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.kv.put("secret", b"only-for-root")
            client.auth.init("of root")
        window.open(f"{member.url}/#/keys/key/secret")
        window.type(f"{LOGIN} input", "root")
        window.type(f"{LOGIN} input[type='password']", f"of root{ENTER}")
        window.shows("main", "only-for-root")
        window.shows("html[data-complete='true']")
        token = window.run("return JSON.parse(localStorage.coordinatorToken).token")
        headers = {"authorization": f"Bearer {token}"}
        assert httpx.get(f"{other.url}/v1/locks", headers=headers).status_code == 200
        if has_failed_over:
            member.kill()
        window.click("nav .who button:last-of-type")
        window.shows(f"{LOGIN} input[type='password']")
        assert "only-for-root" not in window.run("return document.body.innerHTML")
        assert httpx.get(f"{other.url}/v1/locks", headers=headers).status_code == 401


@in_firefox
@pytest.mark.parametrize("fault", ["pause", "kill"])
def test_a_page_keeps_its_lock_when_its_member_fails(
    window: Window, tmp_path: Path, fault: str
) -> None:
    """The members share an IP address, to which Firefox opens only one WebSocket at a time."""
    install_client(tmp_path)
    (tmp_path / "holder.js").write_text(HOLDER, encoding="utf-8")
    script = bundle(tmp_path / "holder.js")
    with running_cluster() as cluster:
        member = cluster.followers()[0]
        window.open(f"{member.url}/livez")
        window.run(f"{script}\nreturn bundled.hold().then((made) => {{ window.page = made; }})")
        getattr(member, fault)()
        has_moved = """
            const { state, endpoint } = page.client.connection;
            return state === "connected" && endpoint !== location.origin;
        """
        block_until("the failover", lambda: window.run(has_moved))
        assert window.run("return page.client.kv.put('a', 'b').then(() => page.lock.held)")
        member.kill()


@in_firefox
def test_the_dashboard_leaves_a_frozen_member(window: Window) -> None:
    with running_cluster() as cluster:
        member = cluster.followers()[0]
        window.open(f"{member.url}/#/topics")
        window.shows("html[data-complete='true']")
        with Client(cluster.leader().url) as client:
            member.pause()
            client.topics.publish("meanwhile", b"1")
        window.shows("main", "meanwhile")
        member.kill()
