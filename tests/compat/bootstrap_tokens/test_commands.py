"""Discovery commands: registration, its order, and what is rejected."""

from __future__ import annotations

import pytest

from coordinator.compat.bootstrap_tokens import commands, model
from coordinator.compat.bootstrap_tokens.commands import DOMAIN
from coordinator_sdk.errors import AlreadyExists, Conflict, Exhausted, Gone, NotFound
from coordinator_sdk.protocol.discovery import DiscoveryInfo, DiscoveryNew, DiscoveryRegister
from tests.domains.fake_txn import FakeMachine

NS, TOKEN = "default", "0123456789abcdef" * 2


def url(number: int) -> str:
    return f"http://10.0.0.{number}:2380"


def join(machine: FakeMachine, number: int, name: str = "", *urls: str) -> DiscoveryInfo:
    found: DiscoveryInfo = machine.apply(
        DiscoveryRegister(NS, TOKEN, number, name or f"m{number}", list(urls) or [url(number)])
    )
    return found


@pytest.fixture
def machine() -> FakeMachine:
    made = FakeMachine(DOMAIN)
    made.apply(DiscoveryNew(NS, 3, TOKEN))
    return made


def test_the_first_members_to_register_form_the_cluster(machine: FakeMachine):
    """The first N form the cluster, in the order of their registrations and not of their ids."""
    for number in (7, 2):
        assert not join(machine, number).complete
    found = join(machine, 5)
    assert found.complete
    assert [one.member for one in found.members] == [7, 2, 5]
    assert [one.revision for one in found.members] == sorted(one.revision for one in found.members)


def test_a_late_member_learns_that_the_cluster_is_complete(machine: FakeMachine):
    """A member that registers after the last one gets an error that names the cluster's members."""
    for number in (1, 2, 3):
        join(machine, number)
    revision = machine.published
    with pytest.raises(Conflict, match="the cluster of this token is complete: m1 ") as refused:
        join(machine, 4)
    assert refused.value.details["members"] == ["m1", "m2", "m3"]
    assert machine.published == revision


def test_registering_again_keeps_the_position(machine: FakeMachine):
    """A member that registers again keeps its position, changes nothing, and may change its URLs
    until the cluster is complete."""
    join(machine, 1)
    join(machine, 2)
    revision = machine.published
    join(machine, 1)
    assert machine.published == revision
    join(machine, 1, "renamed", url(11), url(12))
    found = join(machine, 3)
    assert [(one.member, one.name) for one in found.members] == [
        (1, "renamed"),
        (2, "m2"),
        (3, "m3"),
    ]
    assert join(machine, 2).complete, "asking again after completion tells who has come"
    with pytest.raises(Conflict, match="can no longer change"):
        join(machine, 2, "m2", url(99))


def test_a_duplicate_name_or_peer_url_is_rejected(machine: FakeMachine):
    """A member with the name or a peer URL of another one is rejected, naming the field."""
    join(machine, 1)
    with pytest.raises(AlreadyExists, match="--name must differ") as refused:
        join(machine, 2, "m1")
    assert refused.value.details == {"field": "name"}
    with pytest.raises(AlreadyExists) as refused:
        join(machine, 2, "m2", url(2), url(1))
    assert refused.value.details == {"field": "peer_urls[1]"}


def test_an_expired_token_is_remembered_for_a_while(machine: FakeMachine):
    """A token expires by its timer with all its registrations, is known as expired for a while, and
    is then forgotten."""
    timer = model.timer_key(NS, TOKEN)
    assert machine.timers == {timer: model.TTL_MS}
    join(machine, 1)
    machine.run_timer(timer)
    assert machine.scan(*model.members(NS, TOKEN)) == []
    with pytest.raises(Gone, match="has expired"):
        join(machine, 2)
    with pytest.raises(Gone):
        model.token_view(machine, NS, TOKEN)
    assert machine.timers == {timer: model.REMEMBERED_MS}
    machine.run_timer(timer)
    with pytest.raises(NotFound, match="no discovery token"):
        join(machine, 2)
    assert (machine.live, machine.timers) == ({}, {})


def test_tokens_are_unique_per_namespace(machine: FakeMachine):
    """A token can't be created twice, and tokens of two namespaces are independent."""
    with pytest.raises(AlreadyExists):
        machine.apply(DiscoveryNew(NS, 5, TOKEN))
    machine.apply(DiscoveryNew("other", 1, TOKEN))
    join(machine, 1)
    assert model.token_view(machine, "other", TOKEN).members == []


def test_the_number_of_tokens_is_limited(machine: FakeMachine, monkeypatch: pytest.MonkeyPatch):
    """No token can be created beyond the limit."""
    monkeypatch.setattr(commands, "TOKENS_MAX", 2)
    machine.apply(DiscoveryNew(NS, 1, "f" * 32))
    with pytest.raises(Exhausted) as refused:
        machine.apply(DiscoveryNew(NS, 1, "e" * 32))
    assert refused.value.details == {"limit": "discovery_tokens"}


def test_a_token_of_size_one_completes_with_one_member(machine: FakeMachine):
    """A token of size 1 is complete once that member has registered."""
    other = "f" * 32
    machine.apply(DiscoveryNew(NS, 1, other))
    assert machine.apply(DiscoveryRegister(NS, other, 9, "a", [url(9)])).complete


def test_a_token_shows_its_timestamps(machine: FakeMachine):
    """A token shows when it was created, when it expires, and when each member first registered."""
    machine.clock_ms = 5_000_000
    join(machine, 1)
    machine.clock_ms = 6_000_000
    join(machine, 1, "renamed")
    shown = model.token_view(machine, NS, TOKEN)
    assert (shown.created_ms, shown.expires_ms) == (1_000_000, 1_000_000 + 86_400_000)
    assert [one.registered_ms for one in shown.members] == [5_000_000]
