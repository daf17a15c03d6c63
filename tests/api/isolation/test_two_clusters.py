"""Team A gets the same answers from two clusters that differ only in the data of team B."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import pytest

from coordinator.domains.topics import subscriptions
from coordinator.domains.topics.consumers import rules as group_rules
from coordinator.domains.topics.consumers import visible_totals
from coordinator.net.grpc.classes import METHODS
from coordinator.operations import search, waits
from coordinator.state.grants import visibility
from coordinator.state.permissions import core_rules
from coordinator.state.permissions.rights import Rights
from coordinator.state.permissions.rules import Requester, may_use_guard
from coordinator_sdk.protocol.consumers import ConsumerGroupGet, ConsumerGroupList
from coordinator_sdk.protocol.kv import Guard, LeaseList, Put
from coordinator_sdk.protocol.locks import LockList
from coordinator_sdk.protocol.requests import StreamRequest
from coordinator_sdk.protocol.search import NameSearch
from coordinator_sdk.protocol.tickets import WaitList
from coordinator_sdk.protocol.topics import TopicSubscribers
from tests.api.isolation.clusters import pair
from tests.api.isolation.etcd import probe_etcd
from tests.api.isolation.routes import probe_routes
from tests.api.isolation.watches import probe_watches

pytestmark = [pytest.mark.slow, pytest.mark.timeout(180)]

FOR_TEAMS = (
    "/Range",
    "/Put",
    "/DeleteRange",
    "/Txn",
    "Lease/",
    "Lock/",
    "/Campaign",
    "/Proclaim",
    "/Leader",
    "/Resign",
    "/Status",
)
"""Parts of the names of etcd's methods that must have given team A a result."""


@pytest.mark.parametrize("is_shared", [False, True], ids=["two namespaces", "one namespace"])
async def test_no_answer_depends_on_another_team(is_shared: bool, tmp_path: Path) -> None:
    """Every operation and every route, aimed at own names, at the other team's, and at both."""
    async with pair(tmp_path, is_shared) as both:
        await both.probe_streams()
        watched = await probe_watches(both)
        others = [kind for kind in both.kinds if not issubclass(kind, StreamRequest)]
        for kind in sorted(others, key=lambda kind: kind.is_change):
            await both.probe(kind)
        paths = await probe_routes(both)
        served = await probe_etcd(both)
        rules = both.clusters[0].auth_server.member.node.machine.rules
    if both.differences:
        pytest.fail("\n".join(both.differences), pytrace=False)
    assert {"/v1/kv", "/v1/discovery/prometheus"} <= paths
    assert {path for path in METHODS if any(name in path for name in FOR_TEAMS)} <= served
    for stream in ("/v1/watch", "/etcdserverpb.Watch/Watch", "/v3electionpb.Election/Observe"):
        assert "shop/orders0" in repr([v for name, v in watched.items() if name.startswith(stream)])
    # An operation whose fields the generator cannot aim would otherwise pass unprobed.
    for kind in both.kinds:
        is_for_operators = re.search("`(cluster:|auth:|root)", rules[kind].needs)
        refusals = {"invalid_request"} | (set() if is_for_operators else {"permission_denied"})
        assert both.outcomes[kind] - refusals, f"no request reaches {kind.__name__}"
    assert [kind for kind in both.kinds if "internal" in both.outcomes[kind]] == []


def _own_session_is_enough(requester: Requester, guard: Guard | None) -> bool:
    return may_use_guard(requester._replace(format=5), guard)


def _filter_keys_last(patch: pytest.MonkeyPatch) -> None:
    keys = search._keys

    def among_all(store: Any, intervals: Any, *more: Any) -> Any:
        for names, scanned in keys(store, [(b"", None)], *more):
            yield [name for name in names if name.name.startswith("shop")], scanned

    patch.setattr(search, "_keys", among_all)


MUTATIONS: dict[str, tuple[type[Any], Any]] = {
    "an own session allows any guard": (
        Put,
        lambda patch: patch.setattr(core_rules, "may_use_guard", _own_session_is_enough),
    ),
    "a search filters keys after counting them": (NameSearch, _filter_keys_last),
    "waits are filtered after counting them": (
        WaitList,
        lambda patch: patch.setattr(waits, "_may_read", lambda *arguments: True),
    ),
    "a forbidden group is refused, not absent": (
        ConsumerGroupGet,
        lambda patch: patch.setattr(group_rules, "_is_hidden", lambda *arguments: False),
    ),
    "a group of the past is shown to everybody": (
        ConsumerGroupGet,
        lambda patch: patch.setattr(group_rules, "hide_group", lambda *arguments: None),
    ),
    "the totals of a group count hidden messages": (
        ConsumerGroupList,
        lambda patch: patch.setattr(visible_totals, "recount", lambda *arguments: ()),
    ),
    "a lock names the hidden locks of its holder": (
        LockList,
        lambda patch: patch.setattr(visibility, "may_read_grant", lambda *arguments: True),
    ),
    "a subscription shows its positions in all topics": (
        TopicSubscribers,
        lambda patch: patch.setattr(subscriptions, "_may_operate", lambda *arguments: True),
    ),
    "an empty lease is everybody's": (
        LeaseList,
        lambda patch: patch.setattr(core_rules, "_is_foreign", lambda *arguments: False),
    ),
}


async def test_the_comparison_detects_leaks(tmp_path: Path) -> None:
    """Each mutation, which undoes one protection, makes answers differ that were equal."""
    undetected = []
    async with pair(tmp_path, is_shared=True) as both:
        for name, (kind, mutate) in MUTATIONS.items():
            await both.probe(kind)
            assert not both.differences, "\n".join(both.differences)
            with pytest.MonkeyPatch.context() as patch:
                mutate(patch)
                await both.probe(kind)
            if not both.differences:
                undetected.append(name)
            both.differences.clear()
    assert undetected == []


async def test_the_probes_of_other_front_ends_detect_leaks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If everybody may read every key, the watches and etcd's calls differ."""
    async with pair(tmp_path, is_shared=False) as both:
        monkeypatch.setattr(Rights, "may_read", lambda *arguments: True)
        await probe_watches(both)
        await probe_etcd(both)
    for name in ("/v1/watch", "Watch/Watch", "Election/Observe", "KV/Range", "Election/Leader"):
        assert any(name in difference for difference in both.differences), name
