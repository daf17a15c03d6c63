"""The columns of the table. Each uses one tool, and compares its report with what has happened."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from subprocess import CompletedProcess

import httpx
from playwright.sync_api import expect

from coordinator.cli.cluster.upgrade import UPTIME_SLACK_MS
from coordinator.storage.backup import verify_backup
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.dashboard.browser import ROOT, headless, tab_of
from tests.deploy.monitoring import SPEED, prometheus_beside
from tests.deploy.programs import program
from tests.member_states.scene import Scene
from tests.member_states.states import State, disk_full, other_cluster
from tests.support.ctl import Ctl
from tests.support.processes import START_SECONDS
from tests.support.waiting import block_until

Tool = Callable[[Scene, State], None]
PROBE_SECONDS = 5.0


def upgrade(scene: Scene, state: State) -> None:
    """Beside a fault, no member is restarted. Otherwise all are, and writes continue."""
    if state.is_fault:
        restarted = scene.folder / "restarted"
        command = f"echo $MEMBER > {restarted}; exit 3"
        done = scene.coordctl("upgrade", "--all", "--within=2s", "--restart", command)
        assert not restarted.exists(), done
        assert done.returncode, done
        return
    for member in scene.cluster.members:
        _wait_until_a_restart_would_show(member)
    ctl = scene.ctl
    scene.stack.callback(ctl.end)
    running = ctl.start("upgrade", "--all", "--restart", 'echo "<$MEMBER>"; read reply')
    pending = list(scene.cluster.members)
    while pending:
        [member] = block_until(
            "a restart", lambda: [each for each in pending if f"<{each.name}>" in running.stdout]
        )
        pending.remove(member)
        member.stop()
        scene.write()
        member.start(START_SECONDS)
        running.process.stdin.write(b"\n")
        running.process.stdin.flush()
    assert running.ends() == 0, running.stderr


def _wait_until_a_restart_would_show(member: CoordinatorProcess) -> None:
    """`upgrade` detects a restart by the uptime, so it misses one that closely follows a start."""
    with Client(member.url) as client:
        block_until("some uptime", lambda: client.cluster.status().uptime_ms > 2 * UPTIME_SLACK_MS)


def pre_stop(scene: Scene, state: State) -> None:
    """A member that the majority needs must wait, but the affected member never does."""
    command = ("endpoint", "ready", "--wait-for-majority=2s", "--command-timeout=5s")
    is_needed = "readyz" not in state.probes or state.enter is other_cluster
    done = Ctl(scene.healthy[0].url).run(*command)
    assert ("voters would be serving" in done.stdout) == is_needed, done
    if is_needed:
        done = Ctl(scene.affected.url).run(*command)
        assert "waiting" not in done.stderr, done


def snapshot_save(scene: Scene, state: State) -> None:
    """The backup succeeds and is complete."""
    revision, file = scene.write(), str(scene.folder / "saved.db")
    if _has_succeeded(scene.coordctl("snapshot", "save", file), state):
        assert _is_complete(scene, file, revision)


def snapshot_save_from_affected(scene: Scene, state: State) -> None:
    """With no other endpoint, a backup that lacks writes fails or comes with a warning."""
    revision, file = scene.write(), str(scene.folder / "rescued.db")
    done = Ctl(scene.affected.url).run("snapshot", "save", file, "--dial-timeout=5s")
    if done.returncode == 0 and not done.stderr:
        assert _is_complete(scene, file, revision) == (state.enter is not other_cluster), done


def snapshot_by_sdk(scene: Scene, state: State) -> None:
    """A program's backup is complete, too. A client stays in the cluster that it meets first."""
    revision, file = scene.write(), str(scene.folder / "program.db")
    with Client(scene.ctl.endpoint, spread="none", connect_timeout=START_SECONDS) as client:
        client.cluster.snapshot(file)
    assert _is_complete(scene, file, revision) == (state.enter is not other_cluster)


def _is_complete(scene: Scene, file: str, revision: int) -> bool:
    backup = verify_backup(file)
    return backup.cluster_id == scene.client.cluster.header.cluster and backup.revision >= revision


def _has_succeeded(done: CompletedProcess[str], state: State) -> bool:
    """Require a harmless command to succeed, unless its endpoints are in two clusters."""
    assert done.returncode == 0 or state.enter is other_cluster, done
    return done.returncode == 0


def doctor(scene: Scene, state: State) -> None:
    """It names the fault from either side, and never advises giving up a serving cluster."""
    for ctl in (scene.ctl, Ctl(scene.healthy[0].url)):
        done = ctl.run("doctor", "-w", "json", "--dial-timeout=10s", "--command-timeout=10s")
        failed = [each["check"] for each in json.loads(done.stdout) if each["level"] == "fail"]
        assert bool(done.returncode) == state.is_fault, done
        assert any(check.endswith(state.check) for check in failed) == state.is_fault, done
        assert not {"majority", "leader"}.intersection(failed), done
        assert "--force-new-cluster" not in done.stdout, done


def probes(scene: Scene, state: State) -> None:
    """No probe has a running member restarted, or sends clients to one that cannot serve them."""
    assert _passed_probes(scene.affected) == set(state.probes.split())
    for member in scene.healthy:
        assert _passed_probes(member) >= {"livez", "readyz"}
    for command in ("ready", "health"):
        done = scene.coordctl("endpoint", command, "--dial-timeout=5s", "--command-timeout=5s")
        assert (done.returncode == 0) == ("readyz" in state.probes), done
    names_clusters = f"{scene.client.cluster.header.cluster:016x}" in done.stderr
    assert names_clusters == (state.enter is other_cluster), done


def _passed_probes(member: CoordinatorProcess) -> set[str]:
    with httpx.Client(base_url=member.url, timeout=PROBE_SECONDS, trust_env=False) as http:
        try:
            return {path for path in ("livez", "readyz", "health") if http.get(path).is_success}
        except httpx.TransportError:
            return set()


def alerts(scene: Scene, state: State) -> None:
    """The state's alerts fire in a real Prometheus, and their actions and runbooks cover it."""
    expected = {f"Coordinator{name}" for name in state.alerts.split()}
    folder, unused = scene.folder / "prometheus", f"http://127.0.0.1:{free_port()}"
    folder.mkdir()
    binary = program(ROOT, "prometheus/usr/bin/prometheus")
    with prometheus_beside(scene.cluster.urls, unused, ROOT, folder, binary) as prometheus:
        if not state.is_fault:
            scraped = 'min(sum_over_time(up{job="coordinator"}[1m])) > 5'
            block_until("several scrapes", lambda: prometheus.has_data(scraped))
            block_until("no alert", lambda: prometheus.firing() <= SPEED)
        block_until(state.alerts, lambda: prometheus.firing() >= expected)
        rules = [rule for group in prometheus.ask("rules")["groups"] for rule in group["rules"]]
    runbooks = (ROOT / "docs/operating/monitoring.md").read_text()
    for rule in rules:
        if rule["name"] in expected:
            runbook = runbooks.split(f"### {rule['name']}\n")[1].partition("###")[0]
            for text in (rule["annotations"]["action"], runbook):
                assert re.search(state.advice, text), text


def cluster_page(scene: Scene, state: State) -> None:
    """A healthy member's page shows the fault, and marks the member unless it serves the cluster.

    The affected member's own page shows the fault too, if that member can know about it.
    """
    is_out = "readyz" not in state.probes or state.enter is other_cluster
    problems = "[data-finding], [role=alert]"
    with headless() as browser:
        with tab_of(browser, scene.healthy[0].url) as tab:
            tab.open("cluster")
            rows = tab.page.locator("tr[data-member]")
            expect(rows).to_have_count(len(scene.cluster.members))
            expect(tab.page.locator(problems).first).to_be_visible(visible=state.is_fault)
            marked = rows.filter(has=tab.page.locator(".bad")).locator(".name")
            expect(marked).to_have_text([scene.affected.name] if is_out else [])
            expect(tab.page.locator("a[href$='#lost-quorum']")).to_have_count(0)
        if "livez" in state.probes and "health" not in state.probes:
            with tab_of(browser, scene.affected.url) as tab:
                tab.page.goto(f"{tab.url}/#/cluster")
                expect(tab.page.locator(problems).first).to_be_visible()
                tab.complaints.clear()  # The browser logs each request that the member refuses.


def move_leader_to_healthy(scene: Scene, state: State) -> None:
    """The transfer succeeds."""
    target = scene.ids[_healthy_follower(scene)]
    if _has_succeeded(scene.coordctl("move-leader", f"{target:x}"), state):
        assert scene.leader() == target


def move_leader_to_affected(scene: Scene, state: State) -> None:
    """The transfer is refused, or the member then leads; with a full disk, it resigns at once."""
    target, term = scene.ids[scene.affected], scene.client.cluster.status().term
    done = scene.coordctl("move-leader", f"{target:x}", "--command-timeout=5s")
    if done.returncode == 0 and scene.leader() != target:
        assert state.enter is disk_full, done
        assert scene.client.cluster.status().term >= term + 2, done


def _healthy_follower(scene: Scene) -> CoordinatorProcess:
    leader = scene.leader()
    return next(member for member in scene.healthy if scene.ids[member] != leader)


def add_learner(scene: Scene, state: State) -> None:
    """A learner can always be added."""
    _has_succeeded(_add(scene), state)


def add_voter(scene: Scene, state: State) -> None:
    """A voter that never starts is refused, or costs no quorum."""
    _add(scene, "--learner=false", "--command-timeout=10s")


def _add(scene: Scene, *flags: str) -> CompletedProcess[str]:
    before, url = scene.members(), f"http://127.0.0.1:{free_port()}"
    done = scene.coordctl("member", "add", "new", "--peer-urls", url, *flags)
    added = scene.members() - before
    assert bool(added) == (done.returncode == 0), done
    for member in added:
        scene.client.cluster.remove_member(member)
    return done


def remove_healthy(scene: Scene, state: State) -> None:
    """Removing the wrong member is refused, or costs no quorum."""
    _remove(scene, _healthy_follower(scene), "--command-timeout=10s")


def remove_affected(scene: Scene, state: State) -> None:
    """The first step of replacing the member succeeds."""
    _has_succeeded(_remove(scene, scene.affected), state)


def _remove(scene: Scene, member: CoordinatorProcess, *flags: str) -> CompletedProcess[str]:
    done = scene.coordctl("member", "remove", f"{scene.ids[member]:x}", *flags)
    scene.is_changed = scene.ids[member] not in scene.members()
    assert scene.is_changed == (done.returncode == 0), done
    return done


TOOLS: list[Tool] = [
    upgrade,  # This comes first, while the affected member is only a few entries behind.
    snapshot_save,
    snapshot_save_from_affected,
    snapshot_by_sdk,
    pre_stop,
    probes,
    alerts,
    doctor,
    cluster_page,
    move_leader_to_healthy,
    move_leader_to_affected,
    add_learner,
    add_voter,
    remove_healthy,
    remove_affected,
]
