"""The rows of the table: how a member gets into each state, and what is then true of it."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable
from dataclasses import dataclass

from coordinator.cli.cluster.doctor import LAG_ENTRIES
from coordinator_sdk.testing import free_port
from tests.deploy.faulty import SLOW_REBUILD, WRONG_MEMORY
from tests.member_states.scene import Scene
from tests.support import disks
from tests.support.processes import START_SECONDS
from tests.support.slow_disk import LOG, SlowDisk
from tests.support.waiting import block_until


def down(scene: Scene) -> None:
    scene.start()
    scene.affected.kill()


def frozen(scene: Scene) -> None:
    scene.start()
    scene.affected.pause()


def cut_off(scene: Scene) -> None:
    scene.start()
    scene.portal.call(scene.network.isolate, scene.affected.name)
    scene.wait_for_metric('coordinator_not_serving{cause="no_leader"} 1')


def hung_disk(scene: Scene) -> None:
    """The member knows its leader, and is only a few entries behind."""
    disk = SlowDisk(scene.affected)
    scene.start()
    for _ in range(30):  # Several slow syncs move the log off the event loop.
        revision = scene.write()
        scene.wait_for_metric(f"etcd_debugging_mvcc_current_revision {revision}")
    disk.hang(LOG)
    scene.write()
    scene.wait_for_metric('coordinator_not_serving{cause="log_disk"} 1')


def lagging(scene: Scene) -> None:
    """Only a disk that hangs keeps a member far behind for as long as the tools need."""
    hung_disk(scene)
    for _ in range(LAG_ENTRIES + 1):
        scene.write()


def learner(scene: Scene) -> None:
    scene.start()
    scene.affected = member = scene.cluster.joiner()
    added = scene.client.cluster.add_member([member.peer_url], learner=True)
    scene.ids[member] = added.member.member
    member.start(START_SECONDS)


def disk_full(scene: Scene) -> None:
    """The member still stores entries, in the space that its log has allocated in advance."""
    folder = scene.affected.data_dir
    folder.mkdir()
    disks.mount(folder)
    scene.stack.callback(disks.unmount, folder)
    scene.start()
    block_until("the spare segment", (folder / "log/spare").exists)
    disks.fill(folder / "filling")
    for number in range(3):
        scene.client.kv.put(f"large/{number}", bytes(1 << 20))
    scene.wait_for_metric('coordinator_alarms{alarm="NOSPACE"} 1')


def diverged(scene: Scene) -> None:
    """The rebuild does not finish, as if the state were very large."""
    scene.affected.environment["FAULTS"] = str(scene.folder)
    scene.affected.command = [sys.executable, "-m", "tests.deploy.faulty", "serve"]
    (scene.folder / SLOW_REBUILD).write_text("yes")
    scene.start()
    (scene.folder / WRONG_MEMORY).write_text("guarded")
    block_until("the alteration", lambda: not (scene.folder / WRONG_MEMORY).exists())
    scene.write()
    scene.wait_for_metric('coordinator_alarms{alarm="CORRUPT"} 1')


def lost_files(scene: Scene) -> None:
    scene.start()
    _lose_log(scene)


def lost_files_and_cut_off(scene: Scene) -> None:
    """The member cannot learn that the others have newer data."""
    cut_off(scene)
    _lose_log(scene)


def _lose_log(scene: Scene) -> None:
    shutil.rmtree((scene.affected.data_dir / "log").rename(scene.folder / "deleted"))
    scene.wait_for_metric('coordinator_not_serving{cause="lost_files"} 1')


def other_cluster(scene: Scene) -> None:
    """Only this member was restored, and it leads a cluster of its own."""
    scene.start()
    backup, member = str(scene.folder / "earlier.db"), scene.affected
    scene.client.cluster.snapshot(backup)
    member.kill()
    member.wipe()
    done = scene.coordctl("snapshot", "restore", backup, "--data-dir", str(member.data_dir))
    assert done.returncode == 0, done
    # It would refuse to serve if it listed the others, or if they could reach it.
    member.options += ["--initial-cluster", f"{member.name}={member.peer_url}"]
    member.options += ["--listen-peer-urls", f"http://127.0.0.1:{free_port()}"]
    member.start(START_SECONDS)


@dataclass(frozen=True)
class State:
    """One row.

    Attributes:
        enter: Starts the scene, and puts its affected member into the state.
        probes: The probes that the member passes.
        alerts: The alerts that must fire, without their prefix; none if the state is no fault.
        check: The check of `doctor` that must fail.
        advice: A pattern for the subject that the advice of each of these alerts must cover.
    """

    enter: Callable[[Scene], None]
    probes: str
    alerts: str
    check: str
    advice: str = ""

    @property
    def is_fault(self) -> bool:
        """Whether the operator has to be notified."""
        return bool(self.alerts)


STATES = [
    State(down, "", "MemberDown", "reachable"),
    State(frozen, "", "MemberDown", "reachable"),
    State(cut_off, "livez", "NoLeader", "no leader"),
    State(hung_disk, "livez", "NotServing", "not serving"),
    State(lagging, "livez", "NotServing", "not serving"),
    State(learner, "livez readyz health", "", ""),
    State(disk_full, "livez readyz", "NoSpace", "no space"),
    State(diverged, "livez", "StatesDiffer", "corrupt"),
    State(lost_files, "livez", "NoLeader NotServing", "not serving", "lost.files"),
    State(lost_files_and_cut_off, "livez", "NoLeader NotServing", "not serving", "lost.files"),
    # A member that no peer reaches cannot know that it was restored by mistake, so its probes pass.
    State(other_cluster, "livez readyz health", "MembersApart", "cluster", "doctor"),
]
