"""The table of the dashboard's actions. `test_actions` checks that each one has a row."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from tests.dashboard import crowds, scenes
from tests.dashboard.scenes import PASSWORD, Scene

Step = Callable[[Scene], object]


@dataclass(frozen=True, kw_only=True)
class Action:
    """One action. In its texts, ``<name>`` and ``<id>`` stand for those of the `Scene`.

    Attributes:
        source: The component that makes the change.
        operation: The change that it sends.
        page: The path of the page that offers it.
        before: What to enter in the page to enable the button, like ``fields``.
        button: The button that opens its dialog, or that acts if there is no ``verb``.
        row: A text in the table row that has the button, if several rows have one.
        verb: The dialog's button.
        fields: What to enter, by the beginning of each field's label.
        prepare: Creates the object.
        state: Reads what the action changes; an error counts as its code.
        after: That state after the action.
        meanwhile: What another operator does while the dialog is open: takes the name of a new
            object, or changes the shown one. The action must then fail, and change nothing.
        is_complete: Whether the untouched form is enough to act.
        first: What another tab does while the dialog is open: a row of the table, and fields that
            replace that row's. The action must then fail, and change nothing. By default, it is
            the same action. None if that would not make this one stale.
        crowd: Creates a thousand more objects of its kind; None if there cannot be so many, or its
            page reads only the one.
        after_in_crowd: The state after the action among them, if that differs from ``after``.
    """

    source: str
    operation: str
    page: str
    before: Mapping[str, str] = field(default_factory=dict)
    button: str
    row: str = ""
    verb: str = ""
    fields: Mapping[str, str] = field(default_factory=dict)
    prepare: Step = lambda scene: None
    state: Step
    after: object
    meanwhile: Step | None
    is_complete: bool = False
    first: tuple[str, Mapping[str, str]] | None = ("", {})
    crowd: crowds.Crowd | None = None
    after_in_crowd: object = None


NAME = {"Type": "<name>"}
REASON = {"Reason": "stuck", **NAME}


def _status(button: str, before: str, after: str) -> Action:
    reason = "" if after == "passing" else "deploy"
    return Action(
        source="panels/services/SetStatus",
        operation="services.set_status",
        page="services/<name>",
        button=f"{button}… one",
        verb=button,
        fields={"Reason": reason} if reason else {},
        prepare=partial(scenes.instance, status=before),
        state=lambda s: [
            each.status
            for each in s.client.services.discover(s.name, statuses=["*"])
            if each.instance == "one"
        ],
        after=[after],
        meanwhile=lambda s: s.client.services.set_status(s.name, "one", after, reason=reason),
        first=("drain", {}) if after == "passing" else ("start maintenance", {}),
        crowd=crowds.INSTANCES,
        is_complete=True,
    )


MAIN = {
    "drain": _status("Drain", "passing", "draining"),
    "start maintenance": _status("Start maintenance", "draining", "maintenance"),
    "return to service": _status("Return to service", "maintenance", "passing"),
    "release a lock": Action(
        source="ui/Revoke",
        operation="locks.force_release",
        page="locks/<name>",
        button="Release…",
        verb="Release lock",
        fields=REASON,
        prepare=scenes.lock,
        state=lambda s: s.client.locks.get(s.name).holder,
        after=None,
        meanwhile=scenes.lock,
        crowd=crowds.LOCKS,
    ),
    "hand over a lock": Action(
        source="ui/HandOver",
        operation="locks.hand_over",
        page="locks/<name>",
        button="Hand over…",
        verb="Request hand-over",
        fields={"Reason": "lunch"},
        prepare=scenes.contended_lock,
        state=lambda s: getattr(s.client.locks.get(s.name).holder, "asked_to_leave", None),
        after="lunch",
        meanwhile=lambda s: s.held.release(),
        is_complete=True,
        crowd=crowds.LOCKS,
    ),
    "remove a leader": Action(
        source="ui/Revoke",
        operation="elections.cancel",
        page="elections/<name>",
        button="Remove…",
        verb="Remove leader",
        fields=NAME,
        prepare=scenes.leader,
        state=lambda s: s.client.elections.get(s.name).leader,
        after=None,
        meanwhile=scenes.leader,
        crowd=crowds.ELECTIONS,
    ),
    "hand over a leadership": Action(
        source="ui/HandOver",
        operation="elections.hand_over",
        page="elections/<name>",
        button="Hand over…",
        verb="Request hand-over",
        fields={"Reason": "lunch"},
        prepare=scenes.contended_election,
        state=lambda s: getattr(s.client.elections.get(s.name).leader, "asked_to_leave", None),
        after="lunch",
        meanwhile=lambda s: s.held.resign(),
        is_complete=True,
        crowd=crowds.ELECTIONS,
    ),
    "create a topic": Action(
        source="panels/topics/Keep",
        operation="topics.create",
        page="topics",
        button="New topic…",
        verb="Create topic",
        fields={"Name": "<name>", "Maximum number": "1"},
        state=lambda s: s.client.topics.get(s.name).retention.max_messages,
        after=1,
        meanwhile=scenes.topic,
        crowd=crowds.TOPICS,
    ),
    "change a retention": Action(
        source="panels/topics/Keep",
        operation="topics.create",
        page="topics/<name>",
        button="Retention…",
        verb="Change retention",
        fields={"Maximum number": "1"},
        prepare=scenes.topic,
        state=lambda s: s.client.topics.get(s.name).messages,
        after=1,
        meanwhile=lambda s: s.client.topics.delete(s.name),
        crowd=crowds.TOPICS,
        first=("", {"Maximum number": "5000"}),
    ),
    "delete a topic": Action(
        source="panels/topics/Item",
        operation="topics.delete",
        page="topics/<name>",
        button="Delete…",
        verb="Delete topic",
        fields=NAME,
        prepare=scenes.topic,
        state=lambda s: s.client.topics.get(s.name).messages,
        after="not_found",
        meanwhile=scenes.topic_again,
        crowd=crowds.TOPICS,
    ),
    "publish": Action(
        source="panels/topics/Publish",
        operation="topics.publish",
        page="topics/<name>",
        button="Publish to <name>",
        fields={"Message": "hello", "Headers": "region=eu\nurl: a=b"},
        state=lambda s: [each.headers for each in s.client.topics.read(s.name).messages],
        after=[{"region": "eu", "url": "a=b"}],
        meanwhile=None,
        crowd=crowds.TOPICS,
    ),
    "cancel a delayed message": Action(
        source="panels/topics/Planned",
        operation="topics.cancel",
        page="topics/<name>",
        button="Cancel… <name>",
        verb="Cancel message",
        fields=NAME,
        prepare=lambda s: s.client.topics.publish(s.name, b"later", id=s.name, delay=86_400),
        state=lambda s: len(s.client.topics.planned(s.name)),
        after=0,
        meanwhile=lambda s: s.client.topics.cancel(s.name, s.name),
    ),
    "replay a dead letter": Action(
        source="panels/consumers/Letters",
        operation="consumers.replay",
        page="consumers/<name>",
        button="Replay <name> #1",
        prepare=scenes.dead_letters,
        state=lambda s: s.client.consumers.get(s.name).dead,
        after=2,
        meanwhile=None,
        is_complete=True,
        crowd=crowds.dead_letters,
        after_in_crowd=1002,
    ),
    "edit a document": Action(
        source="panels/config/Edit",
        operation="kv.txn",
        page="config/<name>",
        button="Edit…",
        verb="Save",
        fields={"Value": '{"size": 2}', "Reason": "more"},
        prepare=lambda s: s.client.config.put(s.name, {"size": 1}),
        state=lambda s: [(each.value, each.reason) for each in s.client.config.history(s.name)],
        after=[({"size": 2}, "more"), ({"size": 1}, "")],
        meanwhile=lambda s: s.client.config.put(s.name, {"size": 3}, share=10),
        crowd=crowds.DOCUMENTS,
        first=("", {"Value": '{"size": 3}'}),
    ),
    "add a user": Action(
        source="panels/access/NewName",
        operation="users.add",
        page="access",
        button="New user…",
        verb="Add user",
        fields={"Name": "<name>", "Password": "second"},
        state=lambda s: s.name in s.client.auth.users() and scenes.accepts(s, s.name, "second"),
        after=True,
        meanwhile=scenes.user,
        crowd=crowds.USERS,
    ),
    "grant keys": Action(
        source="panels/access/Grant",
        operation="roles.grant",
        page="access/role/<name>",
        button="Grant permission…",
        verb="Grant",
        fields={"Key": "shop/*"},
        prepare=lambda s: s.client.auth.add_role(s.name),
        state=lambda s: [(k.access, k.key, k.range_end) for k in s.client.auth.role(s.name).keys],
        after=[(0, b"shop/", b"shop0")],
        meanwhile=lambda s: s.client.auth.allow_keys(s.name, "readwrite", prefix="shop/"),
    ),
}
"""The actions of the main pages, and those that have lost or leaked data."""


def _schedule(button: str, verb: str, operation: str, state: Step, after: object) -> Action:
    return Action(
        source="panels/schedules/Item",
        operation=f"schedules.{operation}",
        page="schedules/<name>",
        button=button,
        verb=verb,
        fields=NAME if operation == "remove" else {},
        prepare=partial(scenes.schedule, is_paused=operation == "resume"),
        state=lambda s: state(s.client.schedules.get(s.name)),
        after=after,
        meanwhile=lambda s: getattr(s.client.schedules, operation.replace("run", "remove"))(s.name),
        is_complete=operation != "remove",
        first=None if operation == "run" else ("", {}),
    )


def _value(scene: Scene) -> bytes | None:
    return getattr(scene.client.kv.get(scene.name), "value", None)


def _overwrite(scene: Scene) -> None:
    scene.client.kv.put(scene.name, b"theirs")


def _learners(scene: Scene) -> list[bool]:
    return [each.is_learner for each in scene.client.cluster.members() if each.name == scene.name]


def _dead(scene: Scene) -> int:
    return scene.client.consumers.get(scene.name).dead


def _arrive(scene: Scene) -> None:
    scene.client.groups.latch(scene.name, ["near", "far"]).arrive("near")


OTHERS = {
    "release permits": Action(
        source="ui/Revoke",
        operation="semaphores.cancel",
        page="semaphores/<name>",
        button="Release…",
        verb="Release permits",
        fields=REASON,
        prepare=scenes.permit,
        state=lambda s: sum(each.taken for each in s.client.semaphores.list(s.name)),
        after=0,
        meanwhile=scenes.permit,
        crowd=crowds.SEMAPHORES,
    ),
    "remove a participant": Action(
        source="ui/Revoke",
        operation="groups.remove",
        page="groups/<name>",
        button="Remove…",
        verb="Remove participant",
        fields=REASON,
        prepare=scenes.participant,
        state=lambda s: sum(each.members for each in s.client.groups.list(s.name)),
        after=0,
        meanwhile=scenes.participant,
    ),
    "replay all dead letters": Action(
        source="panels/consumers/Letters",
        operation="consumers.replay_all",
        page="consumers/<name>",
        button="Replay all",
        prepare=scenes.dead_letters,
        state=_dead,
        after=0,
        meanwhile=None,
        is_complete=True,
        crowd=crowds.dead_letters,
    ),
    "delete a dead letter": Action(
        source="panels/consumers/Letters",
        operation="consumers.drop",
        page="consumers/<name>",
        button="Delete… <name> #1",
        verb="Delete dead letter",
        prepare=scenes.dead_letters,
        state=_dead,
        after=2,
        meanwhile=scenes.other_dead_letters,
        is_complete=True,
        crowd=crowds.dead_letters,
        after_in_crowd=1002,
    ),
    "delete all dead letters": Action(
        source="panels/consumers/Letters",
        operation="consumers.drop_all",
        page="consumers/<name>",
        button="Delete all…",
        verb="Delete all",
        fields=NAME,
        prepare=scenes.dead_letters,
        state=_dead,
        after=0,
        meanwhile=scenes.other_dead_letters,
        crowd=crowds.dead_letters,
    ),
    "change a consumer group": Action(
        source="panels/consumers/Settings",
        operation="consumers.set",
        page="consumers/<name>",
        button="Settings…",
        verb="Save settings",
        fields={"Maximum attempts": "77"},
        prepare=scenes.dead_letters,
        state=lambda s: s.client.consumers.get(s.name).tries,
        after=77,
        meanwhile=scenes.group_again,
        crowd=crowds.GROUPS,
        first=("", {"Maximum attempts": "5", "Seconds": "99"}),
    ),
    "delete a consumer group": Action(
        source="panels/consumers/Remove",
        operation="consumers.remove",
        page="consumers/<name>",
        button="Delete…",
        verb="Delete consumer group",
        fields=NAME,
        prepare=scenes.dead_letters,
        state=_dead,
        after="not_found",
        meanwhile=scenes.group_again,
        crowd=crowds.GROUPS,
    ),
    "delete a job's result": Action(
        source="panels/jobs/Job",
        operation="jobs.forget",
        page="jobs/<name>",
        button="Delete result…",
        verb="Delete result",
        fields=NAME,
        prepare=scenes.job,
        state=lambda s: len(s.client.jobs.list(s.name)),
        after=0,
        meanwhile=scenes.job,
    ),
    "reset a latch": Action(
        source="panels/latches/Latch",
        operation="latches.reset",
        page="latches/<name>",
        button="Reset…",
        verb="Reset latch",
        fields=NAME,
        prepare=_arrive,
        state=lambda s: s.client.latches.get(s.name).arrived,
        after=0,
        meanwhile=lambda s: (s.client.latches.reset(s.name), _arrive(s)),
        crowd=crowds.LATCHES,
    ),
    "run a schedule": _schedule("Run now…", "Run now", "run", lambda it: len(it.runs), 1),
    "pause a schedule": _schedule("Pause…", "Pause", "pause", lambda it: it.paused, True),
    "resume a schedule": _schedule("Resume…", "Resume", "resume", lambda it: it.paused, False),
    "delete a schedule": _schedule("Delete…", "Delete schedule", "remove", bool, "not_found"),
    "close a session": Action(
        source="panels/sessions/Item",
        operation="sessions.close",
        page="sessions/<id>",
        button="Close session…",
        verb="Close session",
        fields={"Type": "<id>"},
        prepare=scenes.session,
        state=lambda s: bool(s.client.sessions.get(int(s.id, 16))),
        after="session_not_found",
        meanwhile=lambda s: s.client.sessions.end(int(s.id, 16)),
    ),
    "revoke a lease": Action(
        source="panels/sessions/Item",
        operation="leases.revoke",
        page="sessions/<id>",
        button="Revoke lease…",
        verb="Revoke lease",
        fields={"Type": "<id>"},
        prepare=scenes.lease,
        state=lambda s: s.client.leases.ttl(int(s.id, 16)).remaining_ms > 0,
        after=False,
        meanwhile=lambda s: s.client.leases.revoke(int(s.id, 16)),
    ),
    "create a key": Action(
        source="panels/keys/Create",
        operation="kv.txn",
        page="keys",
        button="New key…",
        verb="Create",
        fields={"Key": "<name>", "Value": "mine"},
        state=_value,
        after=b"mine",
        meanwhile=_overwrite,
        crowd=crowds.KEYS,
    ),
    "edit a key": Action(
        source="panels/keys/Edit",
        operation="kv.txn",
        page="keys/key/<name>",
        button="Edit…",
        verb="Save",
        fields={"Value": "mine"},
        prepare=scenes.key,
        state=_value,
        after=b"mine",
        meanwhile=_overwrite,
        crowd=crowds.KEYS,
        first=("", {"Value": "theirs"}),
    ),
    "restore a key": Action(
        source="panels/keys/Edit",
        operation="kv.txn",
        page="keys/key/<name>",
        button="Restore… the value from revision <id>",
        verb="Save",
        prepare=scenes.key,
        state=_value,
        after=b"first",
        meanwhile=_overwrite,
        is_complete=True,
        crowd=crowds.KEYS,
    ),
    "delete a key": Action(
        source="panels/keys/Key",
        operation="kv.txn",
        page="keys/key/<name>",
        button="Delete…",
        verb="Delete key",
        fields=NAME,
        prepare=scenes.key,
        state=_value,
        after=None,
        meanwhile=_overwrite,
        crowd=crowds.KEYS,
        first=("edit a key", {}),
    ),
    "delete a document": Action(
        source="panels/keys/Key",
        operation="kv.txn",
        page="keys/key/config/default/<name>",
        button="Delete…",
        verb="Delete key",
        fields={"Type": "config/default/<name>"},
        prepare=scenes.document,
        state=lambda s: [
            each.value for each in s.client.kv.range(prefix=f"config/default/{s.name}").kvs
        ],
        after=[b"another program's"],
        meanwhile=lambda s: s.client.config.put(s.name, {"size": 3}),
        crowd=crowds.DOCUMENTS,
    ),
    "lower a retention that a group holds": Action(
        source="panels/topics/Keep",
        operation="topics.create",
        page="topics/<name>",
        button="Retention…",
        verb="Change retention",
        fields={"Maximum number": "1"},
        prepare=scenes.held_topic,
        state=lambda s: ((it := s.client.topics.get(s.name)).retention.max_messages, it.messages),
        after=(1, 3),
        meanwhile=None,
        crowd=crowds.TOPICS,
        first=("", {"Maximum number": "100000", "Maximum age": "48"}),
    ),
    "add a role": Action(
        source="panels/access/NewName",
        operation="roles.add",
        page="access",
        button="New role…",
        verb="Add role",
        fields={"Name": "<name>"},
        state=lambda s: s.client.auth.role(s.name).keys,
        after=[],
        meanwhile=scenes.user,
        crowd=crowds.ROLES,
    ),
    "delete a role": Action(
        source="panels/access/Role",
        operation="roles.delete",
        page="access/role/<name>",
        button="Delete…",
        verb="Delete role",
        fields=NAME,
        prepare=scenes.user,
        state=lambda s: s.name in s.client.auth.roles(),
        after=False,
        meanwhile=lambda s: s.client.auth.delete_role(s.name),
    ),
    "grant an action": Action(
        source="panels/access/Grant",
        operation="roles.grant",
        page="access/role/<name>",
        button="Grant permission…",
        verb="Grant",
        fields={"Action": "lock:read", "Namespace": "shop", "Name (": "*"},
        prepare=scenes.user,
        state=lambda s: [(d.action, d.namespace) for d in s.client.auth.role(s.name).domains],
        after=[("lock:read", "shop")],
        meanwhile=lambda s: s.client.auth.allow(s.name, "lock:read", namespace="shop"),
    ),
    "revoke a permission": Action(
        source="panels/access/Role",
        operation="roles.revoke",
        page="access/role/<name>",
        button="Revoke…",
        verb="Revoke permission",
        prepare=scenes.user,
        state=lambda s: s.client.auth.role(s.name).keys,
        after=[],
        meanwhile=lambda s: s.client.auth.disallow_keys(s.name, prefix="old/"),
        is_complete=True,
    ),
    "grant a role": Action(
        source="panels/access/User",
        operation="users.grant_role",
        page="access/user/<name>",
        button="Grant",
        fields={"Grant a role": "<name>"},
        prepare=scenes.user,
        state=lambda s: len(s.client.auth.user(s.name).roles),
        after=1,
        meanwhile=None,
        crowd=crowds.ROLES,
    ),
    "grant root": Action(
        source="panels/access/User",
        operation="users.grant_role",
        page="access/user/<name>",
        before={"Grant a role": "root"},
        button="Grant",
        verb="Grant root",
        fields=NAME,
        prepare=scenes.user,
        state=lambda s: s.client.auth.user(s.name).roles,
        after=["root"],
        meanwhile=lambda s: s.client.auth.grant_role(s.name, "root"),
    ),
    "revoke a role": Action(
        source="panels/access/User",
        operation="users.revoke_role",
        page="access/user/<name>",
        button="Revoke… <name>",
        verb="Revoke role",
        prepare=partial(scenes.user, has_role=True),
        state=lambda s: s.client.auth.user(s.name).roles,
        after=[],
        meanwhile=lambda s: s.client.auth.revoke_role(s.name, s.name),
        is_complete=True,
    ),
    "reset a password": Action(
        source="panels/access/Password",
        operation="users.change_password",
        page="access/user/<name>",
        button="Change password…",
        verb="Change password",
        fields={"New password": "second"},
        prepare=scenes.user,
        state=lambda s: scenes.accepts(s, s.name, "second"),
        after=True,
        meanwhile=lambda s: s.client.auth.delete_user(s.name),
        first=None,
    ),
    "delete a user": Action(
        source="panels/access/User",
        operation="users.delete",
        page="access/user/<name>",
        button="Delete…",
        verb="Delete user",
        fields=NAME,
        prepare=scenes.user,
        state=lambda s: s.name in s.client.auth.users(),
        after=False,
        meanwhile=lambda s: s.client.auth.delete_user(s.name),
    ),
    "create an API key": Action(
        source="panels/access/NewApiKey",
        operation="api_keys.create",
        page="access/user/<name>",
        button="New API key…",
        verb="Create key",
        fields={"Label": "deploy", "Role": "<name>"},
        prepare=partial(scenes.user, has_role=True),
        state=lambda s: [key.label for key in s.client.auth.keys() if key.user == s.name],
        after=["deploy"],
        meanwhile=lambda s: s.client.auth.delete_user(s.name),
        first=None,
    ),
    "revoke an API key": Action(
        source="panels/access/ApiKeys",
        operation="api_keys.revoke",
        page="access/user/<name>",
        button="Revoke… <id>",
        verb="Revoke key",
        fields={"Type": "<id>"},
        prepare=scenes.api_key,
        state=lambda s: len(s.client.auth.keys(s.name)),
        after=0,
        meanwhile=lambda s: s.client.auth.revoke_key(int(s.id, 16)),
    ),
    "compact": Action(
        source="panels/cluster/Compact",
        operation="kv.compact",
        page="cluster",
        button="Compact…",
        verb="Compact",
        fields={"Oldest revision": "<id>", "Type": "compact"},
        prepare=scenes.revision,
        state=lambda s: s.client.kv.range(s.name, revision=int(s.id) - 1).count,
        after="compacted",
        meanwhile=None,  # The form itself refuses a revision that has been compacted.
        first=None,
    ),
    "clear an alarm": Action(
        source="panels/cluster/Alarms",
        operation="alarms.disarm",
        page="cluster",
        button="Clear…",
        verb="Clear alarm",
        fields={"Type": "NOSPACE"},
        prepare=scenes.alarm,
        state=lambda s: len(s.client.cluster.alarms()),
        after=0,
        meanwhile=lambda s: s.client.cluster.disarm(),
    ),
    "add a member": Action(
        source="panels/cluster/Add",
        operation="members.add",
        page="cluster",
        button="Add member…",
        verb="Add member",
        fields={"Peer URLs": "<id>", "Name": "<name>"},
        prepare=scenes.peer_url,
        state=_learners,
        after=[True],
        meanwhile=scenes.add_learner,
    ),
    "promote a member": Action(
        source="panels/cluster/Members",
        operation="members.promote",
        page="cluster",
        button="Promote…",
        verb="Promote",
        fields=NAME,
        prepare=scenes.running_learner,
        state=_learners,
        after=[False],
        meanwhile=scenes.remove_learner,
    ),
    "remove a member": Action(
        source="panels/cluster/Members",
        operation="members.remove",
        page="cluster",
        button="Remove…",
        row="<name>",
        verb="Remove",
        fields=NAME,
        prepare=scenes.absent_learner,
        state=_learners,
        after=[],
        meanwhile=scenes.remove_learner,
    ),
    "transfer the leadership": Action(
        source="panels/cluster/Members",
        operation="cluster.move_leader",
        page="cluster",
        button="Make leader…",
        row="<name>",
        verb="Transfer leadership",
        fields=NAME,
        prepare=scenes.follower,
        state=scenes.leads,
        after=True,
        meanwhile=scenes.move_leader,
    ),
}

LOGINS = {
    "change one's own password": Action(
        source="shell/ChangePassword",
        operation="users.change_password",
        page="locks",
        button="Change password…",
        verb="Change password",
        fields={"Current": PASSWORD, "New": "second", "Confirm": "second"},
        state=lambda s: scenes.accepts(s, "root", "second"),
        after=True,
        meanwhile=None,
    ),
    "turn authentication off": Action(
        source="panels/access/Switch",
        operation="auth.disable",
        page="access",
        button="Turn off authentication…",
        verb="Turn off",
        fields={"Type": "turn off"},
        state=lambda s: scenes.accepts(s, "root", PASSWORD),
        after=False,
        meanwhile=None,
    ),
    "turn authentication on": Action(
        source="panels/access/Password",
        operation="auth.init",
        page="access",
        button="Turn on…",
        verb="Turn on",
        fields={"Password": "second"},
        prepare=lambda s: s.client.auth.disable(),
        state=lambda s: scenes.accepts(s, "root", "second"),
        after=True,
        meanwhile=None,
    ),
}
"""These end root's login, so each needs its own server. Another operator's change would end the
login too, and with it the dialog."""

ACTIONS = MAIN | OTHERS | LOGINS
