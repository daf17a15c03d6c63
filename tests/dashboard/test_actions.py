"""Every action of the dashboard follows the same rules. `actions` has the table."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace

import pytest
from playwright.sync_api import Browser, Locator, expect

from coordinator_sdk import CoordinatorError
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, running_cluster
from tests.dashboard import crowds, scenes
from tests.dashboard.actions import ACTIONS, LOGINS, MAIN, Action
from tests.dashboard.authorized import enter, leader_of, root_in_shop, shop
from tests.dashboard.browser import ROOT, WEB, Tab, tab_of
from tests.dashboard.scenes import PASSWORD, Scene
from tests.dashboard.steps import log_in, record_frames
from tests.support.production import PASSWORD_COST

FORM = "form => [...form.querySelectorAll('input, select, textarea')].map((field) => field.value)"
ROWS = [pytest.param(name, marks=[] if name in MAIN else pytest.mark.nightly) for name in ACTIONS]
CROWD = 1000
"""With the object under test, this is more than one page of any list."""


def rows(names: Iterable[str], *sample: str) -> list[object]:
    """Return the rows of a column; CI runs only a sample."""
    return [
        pytest.param(name, marks=[] if name in sample else pytest.mark.nightly) for name in names
    ]


def test_every_action_has_a_row() -> None:
    """The table has each change that the source names, and each place that makes one."""
    source = WEB / "src"
    texts = {file: file.read_text(encoding="utf-8") for file in source.rglob("*.*")}
    del texts[source / "lib/destructive.ts"], texts[source / "ui/Confirm.svelte"]
    del texts[source / "panels/cluster/Snapshot.svelte"]  # A download changes nothing.
    protocol = (ROOT / "sdk/typescript/src/generated/protocol.ts").read_text(encoding="utf-8")
    quoted = re.compile(r'"([\w.]+)"').findall
    changes = set(quoted(protocol.split("const CHANGES")[1].split(";")[0]))
    named = changes.intersection(quoted("".join(texts.values())))
    assert "topics.create" in named
    assert named <= {action.operation for action in ACTIONS.values()}
    rows = Counter(source / f"{action.source}.svelte" for action in ACTIONS.values())
    for file, text in texts.items():
        assert len(re.findall(r"<Confirm\b|\bask\(\{|\.make\(", text)) <= rows[file], file


@contextmanager
def guarded_cluster(size: int) -> Iterator[ClusterProcess]:
    with running_cluster(size=size, options=[f"--password-cost={PASSWORD_COST}"]) as cluster:
        with Client(*cluster.urls, connect_timeout=60) as client:
            client.auth.init(PASSWORD)
        yield cluster


@pytest.fixture(scope="module")
def shared() -> Iterator[ClusterProcess]:
    with guarded_cluster(3) as cluster:
        yield cluster


@pytest.fixture
def guarded(name: str, request: pytest.FixtureRequest) -> Iterator[ClusterProcess]:
    if name in LOGINS:
        with guarded_cluster(1) as cluster:
            yield cluster
    else:
        yield request.getfixturevalue("shared")


class Trial:
    """One action on one object, in a tab."""

    def __init__(self, tab: Tab, action: Action, scene: Scene, filters: str = "") -> None:
        self.action, self.scene, self.tab = action, scene, tab
        action.prepare(scene)
        tab.open(*scene.text(action.page).split("/", 2), filters=filters)
        area = tab.page.locator("nav") if action.source.startswith("shell") else tab.content
        if action.row:
            area = area.locator(f"tr[data-member='{scene.text(action.row)}']")
        self.button = area.get_by_role("button", name=scene.text(action.button), exact=True)
        self.form = tab.page.locator("dialog form") if action.verb else tab.content
        verb = self.form.get_by_role("button", name=action.verb, exact=True)
        self.confirmation = verb if action.verb else self.button

    def state(self) -> object:
        try:
            return self.action.state(self.scene)
        except CoordinatorError as error:
            return error.code

    def open(self) -> None:
        self._enter(self.tab.content, self.action.before)
        if self.action.verb:
            self.button.click()
        expect(self.confirmation).to_be_visible()

    def fill(self) -> None:
        self._enter(self.form, self.action.fields)

    def _enter(self, area: Locator, texts: Mapping[str, str]) -> None:
        for label, text in texts.items():
            fields = area.locator("input, select, textarea")
            field = area.get_by_label(re.compile(rf"^\s*{re.escape(label)}")).and_(fields).first
            if field.evaluate("field => field.tagName") == "SELECT":
                field.select_option(self.scene.text(text))
            else:
                field.fill(self.scene.text(text))

    def perform(self) -> None:
        """Act, and wait for the result."""
        self.open()
        self.fill()
        self.confirmation.click()
        expect(self.tab.fact("outcome")).not_to_be_empty()

    def is_refused(self) -> None:
        """Confirm, and check that the page shows an error and the cluster is unchanged."""
        before = self.state()
        self.confirmation.click()
        expect(self.form.get_by_role("alert")).to_be_visible()
        expect(self.tab.fact("outcome")).to_be_empty()
        assert self.state() == before

    def cancel(self) -> None:
        self.form.get_by_role("button", name="Cancel", exact=True).click()
        expect(self.form).to_have_count(0)


@contextmanager
def root_tab(browser: Browser, url: str) -> Iterator[Tab]:
    with tab_of(browser, url) as tab:
        tab.page.goto(tab.url)
        log_in(tab, "root", PASSWORD)
        tab.is_live()
        yield tab


@contextmanager
def trial_of(tab: Tab, action: Action, cluster: ClusterProcess) -> Iterator[Trial]:
    with scenes.root(cluster) as client, ExitStack() as cleanup:
        yield Trial(tab, action, Scene(cluster, client, cleanup))


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("name", ROWS)
def test_an_action_follows_the_rules(browser: Browser, guarded: ClusterProcess, name: str) -> None:
    """An untouched, canceled or stale form changes nothing, and a double click acts once."""
    action = ACTIONS[name]
    frames: list[str] = []
    with tab_of(browser, guarded.urls[0]) as tab:
        record_frames(tab, frames)
        tab.page.goto(tab.url)
        log_in(tab, "root", PASSWORD)
        tab.is_live()
        with trial_of(tab, action, guarded) as trial:
            before = trial.state()
            assert before != action.after
            trial.open()
            untouched = trial.form.evaluate(FORM)
            if not action.is_complete and trial.confirmation.is_enabled():
                trial.is_refused()
            if action.verb:
                trial.fill()
                trial.cancel()
                trial.open()
                assert trial.form.evaluate(FORM) == untouched
            assert trial.state() == before
            trial.fill()
            frames.clear()
            trial.confirmation.dblclick(delay=50)
            expect(tab.fact("outcome")).not_to_be_empty()
            expect(tab.page.locator("dialog form")).to_have_count(0)
            assert trial.state() == action.after
            assert "".join(frames).count(f'"{action.operation}"') == 1
        if action.meanwhile is not None:
            with trial_of(tab, action, guarded) as trial:
                trial.open()
                trial.fill()
                action.meanwhile(trial.scene)
                trial.is_refused()


EDITS = [name for name, it in ACTIONS.items() if it.first and it.verb and name not in LOGINS]


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("name", rows(EDITS, "change a retention", "change a consumer group"))
def test_another_tab_has_acted_first(browser: Browser, shared: ClusterProcess, name: str) -> None:
    """The later dialog says so, and changes nothing."""
    action = ACTIONS[name]
    assert action.first is not None
    rival = ACTIONS[action.first[0] or name]
    rival = replace(rival, prepare=lambda scene: None, fields={**rival.fields, **action.first[1]})
    with (
        root_tab(browser, shared.urls[0]) as tab,
        root_tab(browser, shared.urls[-1]) as other,
        trial_of(tab, action, shared) as trial,
    ):
        trial.open()
        trial.fill()
        Trial(other, rival, trial.scene).perform()
        trial.is_refused()


@pytest.fixture(scope="module")
def crowded() -> Iterator[ClusterProcess]:
    with guarded_cluster(1) as cluster:
        yield cluster


CROWDED = [name for name, action in ACTIONS.items() if action.crowd]


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.timeout(180)
@pytest.mark.parametrize("name", rows(CROWDED, "replay all dead letters"))
def test_an_action_works_in_a_crowd(browser: Browser, crowded: ClusterProcess, name: str) -> None:
    """It is still one request, and has its whole effect."""
    action, frames = ACTIONS[name], list[str]()

    def prepare(scene: Scene) -> None:
        assert action.crowd is not None
        action.prepare(scene)
        crowds.gather(crowded.urls, PASSWORD, action.crowd, scene.name, CROWD)

    filters = "?filter=10.0.0.1" if action.crowd is crowds.INSTANCES else ""
    with (
        root_tab(browser, crowded.urls[0]) as tab,
        scenes.root(crowded) as client,
        ExitStack() as cleanup,
    ):
        record_frames(tab, frames)
        scene = Scene(crowded, client, cleanup)
        trial = Trial(tab, replace(action, prepare=prepare), scene, filters)
        trial.perform()
        assert trial.state() == (action.after_in_crowd or action.after)
        assert "".join(frames).count(f'"{action.operation}"') == 1


@pytest.mark.process
@pytest.mark.slow
@pytest.mark.timeout(180)
def test_a_drain_spares_a_replacement(browser: Browser, shared: ClusterProcess) -> None:
    """Another process has taken the instance's ID since the dialog opened."""
    with root_tab(browser, shared.urls[0]) as tab:
        with trial_of(tab, MAIN["drain"], shared) as trial:
            trial.open()
            services = trial.scene.client.services
            services.register_permanent(trial.scene.name, instance="one", address="10.0.0.9")
            tab.shows("10.0.0.9")
            trial.is_refused()


FAILOVER = [
    name
    for name, action in MAIN.items()
    if action.page.startswith(("services", "locks", "elections", "topics"))
]


@pytest.fixture(scope="module")
def team() -> Iterator[ClusterProcess]:
    with shop() as cluster:
        yield cluster


@pytest.mark.process
@pytest.mark.nightly
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", FAILOVER)
def test_an_action_survives_a_failover(browser: Browser, team: ClusterProcess, name: str) -> None:
    """A team's operator confirms just after the leader, which serves the page, has been killed."""
    action = MAIN[name]
    with ExitStack() as cleanup:
        leader = leader_of(team)
        tab = cleanup.enter_context(tab_of(browser, leader.url))
        client = cleanup.enter_context(root_in_shop(team))
        enter(tab, "operator")
        trial = Trial(tab, action, Scene(team, client, cleanup))
        tab.is_complete()
        trial.open()
        trial.fill()
        leader.kill()
        cleanup.callback(leader.start, 120)
        trial.confirmation.click()
        expect(tab.fact("outcome")).not_to_be_empty()
        expect(tab.fact("member")).not_to_have_text(leader.name)
        assert trial.state() == action.after
