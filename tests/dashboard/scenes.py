"""Sets up the objects on which the dashboard's actions are tried, and changes them meanwhile."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from threading import Thread
from typing import Any

import httpx

from coordinator_sdk import CoordinatorError, Password
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import ClusterProcess, free_port
from tests.support.waiting import block_until

PASSWORD = "the password of root"
_numbers = itertools.count(1)


@dataclass
class Scene:
    """One object, and a client with full access.

    Attributes:
        name: The object's name, which no other scene has.
        id: What the cluster calls it, if that is not its name.
        held: What the setup holds, such as a lock.
    """

    cluster: ClusterProcess
    client: Client
    cleanup: ExitStack
    name: str = field(default_factory=lambda: f"thing{next(_numbers)}")
    id: str = ""
    held: Any = None

    def text(self, template: str) -> str:
        """Fill in ``<name>`` and ``<id>``."""
        return template.replace("<name>", self.name).replace("<id>", self.id)


def instance(scene: Scene, status: str = "passing") -> None:
    scene.client.services.register_permanent(scene.name, instance="one", address="10.0.0.1")
    scene.client.services.set_status(scene.name, "one", status)


def lock(scene: Scene) -> None:
    """Hold the lock, under a new token if it was held before."""
    if scene.held is not None:
        scene.held.release()
    scene.held = scene.client.locks.lock(scene.name).acquire()


def leader(scene: Scene) -> None:
    """Lead, in a new term if there was one before."""
    if scene.held is not None:
        scene.held.resign()
    scene.held = scene.client.elections.lead(scene.name).campaign()


def permit(scene: Scene) -> None:
    if scene.held is not None:
        scene.held.release()
    scene.held = scene.client.locks.semaphore(scene.name, limit=2).acquire()


def participant(scene: Scene) -> None:
    if scene.held is not None:
        scene.held.__exit__(None, None, None)
    scene.held = scene.client.groups.join(scene.name)
    scene.held.__enter__()


def contended_lock(scene: Scene) -> None:
    lock(scene)
    _queue(scene, scene.client.locks.lock(scene.name, owner="next").acquire, scene.client.locks)


def contended_election(scene: Scene) -> None:
    leader(scene)
    elections = scene.client.elections
    _queue(scene, elections.lead(scene.name, owner="next").campaign, elections)


def _queue(scene: Scene, acquire: Callable[[], object], domain: Any) -> None:
    def wait() -> None:
        with suppress(CoordinatorError):
            acquire()

    Thread(target=wait, daemon=True).start()
    block_until("the waiter", lambda: domain.get(scene.name).waiting)


def topic(scene: Scene) -> None:
    for _ in range(3):
        scene.client.topics.publish(scene.name, b"kept")


def held_topic(scene: Scene) -> None:
    with scene.client.topics.consume(scene.name, group=scene.name):
        pass
    topic(scene)


def topic_again(scene: Scene) -> None:
    """Replace the topic by another with the same name."""
    created_ms = scene.client.topics.get(scene.name).created_ms

    def is_replaced() -> bool:
        scene.client.topics.delete(scene.name)
        topic(scene)
        return scene.client.topics.get(scene.name).created_ms != created_ms

    block_until("another topic", is_replaced)


def dead_letters(scene: Scene, count: int = 3) -> None:
    with scene.client.topics.consume(scene.name, group=scene.name) as consumer:
        for _ in range(count):
            scene.client.topics.publish(scene.name, b"dead")
            next(iter(consumer)).reject("no")


def other_dead_letters(scene: Scene) -> None:
    scene.client.consumers.drop(scene.name)
    dead_letters(scene, 2)


def group_again(scene: Scene) -> None:
    scene.client.consumers.remove(scene.name)
    dead_letters(scene, 1)


def job(scene: Scene) -> None:
    if scene.client.jobs.list(scene.name):
        scene.client.jobs.forget(scene.name)
    scene.client.jobs.once(scene.name, lambda: 1)


def schedule(scene: Scene, *, is_paused: bool = False) -> None:
    scene.client.schedules.every("0 3 1 1 *", scene.name)(lambda: None)
    scene.client.schedules.ready()
    if is_paused:
        scene.client.schedules.pause(scene.name)


def session(scene: Scene) -> None:
    scene.id = f"{scene.client.sessions.open().id:016x}"


def lease(scene: Scene) -> None:
    scene.id = f"{scene.client.leases.grant(600).id:016x}"


def key(scene: Scene) -> None:
    scene.id = str(scene.client.kv.put(scene.name, b"first").revision)
    scene.client.kv.put(scene.name, b"second")


def document(scene: Scene) -> None:
    """Write a document with an archive and a trial, and an unrelated key in its range."""
    scene.client.config.put(scene.name, {"size": 1})
    scene.client.config.put(scene.name, {"size": 2}, share=10)
    scene.client.kv.put(f"config/default/{scene.name} copy", b"another program's")


def user(scene: Scene, *, has_role: bool = False) -> None:
    scene.client.auth.add_user(scene.name, "first")
    scene.client.auth.add_role(scene.name)
    scene.client.auth.allow_keys(scene.name, "read", prefix="old/")
    if has_role:
        scene.client.auth.grant_role(scene.name, scene.name)


def api_key(scene: Scene) -> None:
    user(scene)
    scene.client.auth.create_key(scene.name)
    scene.id = f"{scene.client.auth.keys(scene.name)[0].key:016x}"


def accepts(scene: Scene, name: str, password: str) -> bool:
    """Return whether a password is that of a user."""
    login = {"user": name, "password": password}
    return httpx.post(f"{scene.cluster.urls[0]}/v1/auth/login", json=login).is_success


def root(cluster: ClusterProcess) -> Client:
    return Client(*cluster.urls, auth=Password("root", PASSWORD), connect_timeout=60)


def revision(scene: Scene) -> None:
    key(scene)
    scene.id = str(scene.client.kv.put(scene.name, b"third").revision)


def alarm(scene: Scene) -> None:
    request = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str(_member(scene, "m1"))}
    headers = {"authorization": scene.client.auth.token()}
    url = f"{scene.cluster.urls[0]}/v3/maintenance/alarm"
    httpx.post(url, json=request, headers=headers).raise_for_status()


def _member(scene: Scene, name: str) -> int:
    return next(each.member for each in scene.client.cluster.members() if each.name == name)


def peer_url(scene: Scene) -> None:
    """Choose the URL of a member that never starts, and remove that member in the end."""
    scene.id = f"http://127.0.0.1:{free_port()}"
    scene.cleanup.callback(remove_learner, scene)


def add_learner(scene: Scene) -> None:
    scene.client.cluster.add_member([scene.id], name=scene.name, learner=True)


def absent_learner(scene: Scene) -> None:
    peer_url(scene)
    add_learner(scene)


def remove_learner(scene: Scene) -> None:
    for member in scene.client.cluster.members():
        if member.name == scene.name:
            scene.client.cluster.remove_member(member.member)


def running_learner(scene: Scene) -> None:
    joiner = scene.cluster.joiner()
    scene.name, scene.id = joiner.name, joiner.peer_url
    add_learner(scene)
    scene.cleanup.callback(scene.cluster.remove, joiner)
    scene.cleanup.callback(remove_learner, scene)
    joiner.start(60)


def follower(scene: Scene) -> None:
    leader = scene.client.cluster.status().leader
    scene.name = next(each.name for each in scene.client.cluster.members() if each.member != leader)


def leads(scene: Scene) -> bool:
    return scene.client.cluster.status().leader == _member(scene, scene.name)


def move_leader(scene: Scene) -> None:
    scene.client.cluster.move_leader(_member(scene, scene.name))
