"""Whatever a team sends, it stays within its quota, and another team notices nothing."""

import random
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from coordinator.api.login.caller import Caller
from coordinator.api.reading import NowView
from coordinator.api.registry import Change
from coordinator.domains.topics import model
from coordinator.state.machine.machine import Machine
from coordinator.state.quotas.accounts import Account
from coordinator.state.quotas.usage import UsageTable
from coordinator.testing import EmbeddedMember
from coordinator_sdk.errors import CoordinatorError, Internal, InvalidRequest, NoSpace
from coordinator_sdk.protocol import auth
from coordinator_sdk.protocol.consumers import (
    GivenBack,
    MessageComplete,
    MessageSettle,
    MessagesTaken,
)
from coordinator_sdk.protocol.kv import Put
from coordinator_sdk.protocol.publishing import TopicPublishMany
from coordinator_sdk.protocol.quotas import QuotaPut
from coordinator_sdk.protocol.sessions import SessionOpen
from coordinator_sdk.protocol.topics import TopicPublish
from tests.property.requests.generator import RequestGenerator, family_of
from tests.property.requests.values import DURATIONS_MS
from tests.support.usage import counters, recount, undeclared

NAMESPACE = "default"
CLUSTER_QUOTA = 16 << 20
FOREIGN = ("auth", "users", "roles", "api_keys", "members", "cluster", "quotas", "namespaces")
"""The families of operations for which the team has no permission."""
PUBLISHED = ("topics", "messages", "planned messages")
MESSAGES = (*PUBLISHED, "dead letters")
ROUND_STEPS = 60
ANY_PORT = "http://127.0.0.1:0"


class Tenant:
    """A user with all permissions in one namespace and on its keys, next to root."""

    def __init__(self, member: EmbeddedMember, seed: int) -> None:
        self.node, self.dispatcher = member.node, member._serving.dispatcher
        self.rng = random.Random(seed)
        node = self.node
        self.generator = RequestGenerator(self.rng, lambda: (node.replica.wall_ms, node.revision))
        self.counts: Counter[str] = Counter()

    async def call(self, user: str, request: Any) -> Any:
        caller = Caller(user, "127.0.0.1:1", auth_revision=self.node.machine.auth.revision)
        return (await self.dispatcher.call(request, caller))[1]

    async def set_up(self) -> None:
        rights = [
            auth.RoleGrant("team", domain=auth.DomainPermission(action, NAMESPACE))
            for action in auth.ACTIONS
            if not action.startswith(("cluster:", "auth:", "session:", "lease:"))
        ]
        for body in (
            auth.UserAdd("team", no_password=True),
            auth.RoleAdd("team"),
            auth.UserGrantRole("team", "team"),
            auth.RoleGrant("team", auth.KeyPermission(int(auth.Access.READWRITE), b"a", b"c")),
            auth.RoleGrant("team", domain=auth.DomainPermission("session:open")),
            *rights,
            *(QuotaPut(NAMESPACE, prefix) for prefix in "ab"),
            auth.AuthInit(password_hash="hash"),
        ):
            await self.node.execute(body)

    async def play(self, rounds: int) -> None:
        rng, operations = self.rng, self.dispatcher.operations
        kinds = [
            kind
            for kind, operation in operations.items()
            if isinstance(operation, Change) and family_of(kind) not in FOREIGN
        ]
        families = sorted({family_of(kind) for kind in kinds})
        for number in range(rounds):
            # The quota moves, so that every kind of state is built up and then meets it.
            account = self.node.machine.usage.namespaces[NAMESPACE]
            limits = account.bytes + rng.randrange(1, 3000), account.objects + rng.randrange(1, 8)
            await self.call("root", QuotaPut(NAMESPACE, "", *limits))
            await self.send(SessionOpen(3_600_000))
            dwelt_on = {families[number % len(families)], rng.choice(("topics", "consumers"))}
            favourites = [kind for kind in kinds if family_of(kind) in dwelt_on]
            for step in range(ROUND_STEPS):
                await self.send_any(rng.choice(favourites if rng.random() < 0.8 else kinds))
                if step % 10 == 9:
                    await self.let_others_work()

    async def send_any(self, kind: type[Any]) -> None:
        check = self.dispatcher.checks.of(kind)

        def confine_and_check(request: Any) -> None:
            if getattr(request, "probe", None):
                raise InvalidRequest("the member must dial nobody")
            if check is not None:
                check(request)

        request: Any = self.generator.valid(kind, confine_and_check)
        if request is None:
            return
        result = await self.send(request)
        if isinstance(result, MessagesTaken) and self.rng.random() < 0.5:
            back = [GivenBack(each.number, is_dead=True) for each in result.deliveries]
            claim = request.namespace, request.name, request.session, result.token
            await self.send(MessageSettle(*claim, back=back))

    async def send(self, request: Any) -> Any:
        try:
            result = await self.call("team", request)
        except CoordinatorError as error:
            is_full = isinstance(error, NoSpace)
            if isinstance(error, Internal) or (is_full and error.details["limit"] != "namespace"):
                raise
            self.counts["refused"] += is_full
        else:
            self.generator.learn(request, result)
            self.counts["applied"] += 1
            return result

    async def let_others_work(self) -> None:
        """Let timers and schedules run, and another team write."""
        machine = self.node.machine
        duration_ms = self.rng.choice([each for each in DURATIONS_MS if each <= 60_000])
        await self.node.pass_time(duration_ms, list(machine.keyspace.leases.by_id))
        await self.call("root", Put(b"other/%d" % self.rng.randrange(9), b"x" * 1000))
        await self.call("root", TopicPublish("other", "orders", b"x"))
        assert counters(machine) == recount(machine)
        assert undeclared(machine) == set(), "declare these in the domain's `Accounting`"
        assert not self.node.containment.failures
        self.counts.update(machine.usage.namespaces[NAMESPACE].kinds.keys())


def limit_for(limit: int, messages: int, adds_messages: bool, may_overdraw: bool) -> int:
    """Return the usage that stops an entry, by the manual's rules for a full quota."""
    for_messages = limit + limit // 8 * may_overdraw  # Dead letters may use this too.
    for_others = max(limit, messages) + min(messages, limit // 16)
    return for_messages if adds_messages else max(for_messages, for_others)


def may_overdraw(machine: Machine, body: Any) -> bool:
    """Return whether an entry settles messages, or publishes only to existing default topics."""
    if isinstance(body, MessageSettle | MessageComplete):
        return True
    drafts = body.messages if isinstance(body, TopicPublishMany) else [body]
    view = NowView(machine.keyspace)
    return isinstance(body, TopicPublish | TopicPublishMany) and all(
        (record := model.read_topic(view, NAMESPACE, each.topic)) and record.has_default_retention
        for each in drafts
    )


def usage_of(account: Account, titles: Iterable[str], unit: str) -> int:
    return sum(getattr(account.kinds.get(title), unit, 0) for title in titles)


async def overdrafts(folder: Path, seed: int, rounds: int, monkeypatch: Any) -> list[str]:
    """Play a seed; return the entries that have added to a limit that was reached before them."""
    found: list[str] = []
    apply = Machine.apply

    def watched_apply(machine: Machine, entry: Any) -> Any:
        account = machine.usage.namespaces.get(NAMESPACE)
        if account is None:
            return apply(machine, entry)
        limits = {"bytes": account.byte_limit, "objects": account.object_limit}
        totals = {unit: getattr(account, unit) for unit in limits}
        messages = {unit: usage_of(account, MESSAGES, unit) for unit in limits}
        published = usage_of(account, PUBLISHED, "bytes")
        body = machine.codec.decode(entry.data).body if entry.data else None
        is_allowed = may_overdraw(machine, body)
        applied = apply(machine, entry)
        adds_messages = usage_of(account, PUBLISHED, "bytes") > published
        for unit, limit in limits.items():
            if getattr(account, unit) > totals[unit] >= limit:
                if totals[unit] >= limit_for(limit, messages[unit], adds_messages, is_allowed):
                    found.append(repr(body)[:300])
        return applied

    monkeypatch.setattr(Machine, "apply", watched_apply)
    member = EmbeddedMember(
        [
            *("--data-dir", str(folder), "--quota-backend-bytes", str(CLUSTER_QUOTA)),
            *("--listen-client-urls", ANY_PORT, "--listen-peer-urls", ANY_PORT),
        ]
    )
    await member.start()
    try:
        tenant = Tenant(member, seed)
        await tenant.set_up()
        await tenant.play(rounds)
        assert found or min(tenant.counts["refused"], tenant.counts["applied"]) > rounds
    finally:
        await member.stop()
    return found


@pytest.mark.medium
@pytest.mark.parametrize(
    ("seed", "rounds"),
    [(1, 10), *(pytest.param(seed, 64, marks=pytest.mark.slow) for seed in (2, 3))],
)
async def test_a_team_exceeds_its_quota_by_at_most_one_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int, rounds: int
):
    """No entry adds to a limit that is reached, be it a request, a timer or a planned time."""
    assert await overdrafts(tmp_path, seed, rounds, monkeypatch) == []


@pytest.mark.slow
async def test_a_missing_check_would_be_found(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """The requests do go beyond the quota if nothing refuses them."""
    monkeypatch.setattr(UsageTable, "_check", lambda *arguments: None)
    assert await overdrafts(tmp_path, 1, 4, monkeypatch)
