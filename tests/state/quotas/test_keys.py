"""Quotas of key prefixes, and the counters behind them."""

from collections.abc import Generator
from random import Random
from typing import Any

import pytest

from coordinator.all_domains import DOMAINS
from coordinator.state.domain import Domain, DomainCommand, DomainTxn
from coordinator.state.keyspace.ranges import drain
from coordinator.state.keyspace.records import OVERHEAD_BYTES, SYSTEM, USER
from coordinator.state.machine import formats
from coordinator.state.machine.commands import LARGE
from coordinator.state.machine.quota_commands import QUOTAS_MAX
from coordinator.state.machine.restore import reset_for_restore
from coordinator.state.permissions.rules import OPEN
from coordinator.state.quotas import records
from coordinator.state.quotas.ledger import RECORDS_PER_STEP
from coordinator.wire import systemkey
from coordinator.wire.command import FORMAT, Envelope
from coordinator.wire.raft import Entry
from coordinator_sdk.config._document import keys_of
from coordinator_sdk.errors import Exhausted, NoSpace
from coordinator_sdk.protocol.kv import Compact, Delete, LeaseRevoke, Put, Txn
from coordinator_sdk.protocol.locks import LockTxn
from coordinator_sdk.protocol.quotas import KindUsage, QuotaPut, QuotaRemove, Usage
from coordinator_sdk.protocol.services import ServiceRegister
from tests.replica.probe import Do
from tests.support.stepped import SteppedMember
from tests.support.usage import counters, recount


@pytest.fixture
def member() -> SteppedMember:
    member = SteppedMember()
    return member


def test_there_is_no_quota_until_one_is_set(member: SteppedMember):
    """A new cluster has none, and a cluster with an older member can't get one."""
    assert counters(member.machine) == {}
    member.machine.format = 5
    for body in (QuotaPut("shop"), QuotaRemove("shop")):
        assert formats.refusal(member.machine, body) is not None


def test_omitted_means_unchanged(member: SteppedMember):
    """Each field of a quota can be changed alone, and 0 lifts a limit."""
    member.execute(QuotaPut("shop", "a/", 1000, 5))
    member.execute(QuotaPut(prefix="a/", max_objects=0))
    assert member.machine.usage.prefixes["a/"].view() == Usage("shop", "a/", 0, 0, 0, 1000, 0, True)
    assert not member.execute(QuotaPut(prefix="a/")).changed
    assert member.execute(QuotaRemove(prefix="a/")).changed
    assert not member.execute(QuotaRemove(prefix="a/")).changed
    assert member.machine.usage.namespaces == member.machine.usage.prefixes == {}


@pytest.mark.parametrize(
    "body",
    [
        Put(b"a/new"),
        Put(b"a/1", b"x" * 1001),
        Txn(success=[Put(b"b"), Put(b"a/new")]),
        LockTxn("default", "x", Txn(success=[Put(b"a/new")])),
    ],
)
def test_growth_at_the_quota_is_refused(member: SteppedMember, body: Any):
    """Whichever command carries it, nothing is changed, and no alarm is raised."""
    member.execute(QuotaPut(prefix="a/", max_bytes=1000))
    member.execute(Put(b"a/1", b"x" * 1000))
    before = member.machine.keyspace.meta, counters(member.machine)
    error = member.refusal(body)
    assert isinstance(error, NoSpace)
    assert "key prefix 'a/'" in error.message
    assert error.details == {"limit": "prefix", "prefix": "a/", "max_bytes": 1000, "kind": "keys"}
    assert (member.machine.keyspace.meta, counters(member.machine)) == before
    assert not member.machine.refuses_growth
    member.execute(Put(b"a0", b"beside the prefix"))


def test_what_adds_nothing_passes(member: SteppedMember):
    """Over the quota, values can be replaced, shrunk, moved and deleted; history never counts."""
    member.execute(Put(b"a/1", b"x" * 1000))
    member.execute(QuotaPut(prefix="a/", max_bytes=200, max_objects=1))
    member.execute(Put(b"a/1", b"y" * 1000))
    member.execute(Put(b"a/1", b"y" * 500))
    member.execute(Txn(success=[Put(b"a/2", b"y" * 500), Delete(b"a/1")]))
    member.execute(Delete(b"a/2"))
    member.execute(Put(b"a/3"))
    member.execute(Put(b"a/3", b"only objects are at their limit"))
    assert member.refusal(Put(b"a/4")).details["max_objects"] == 1


def test_nested_prefixes(member: SteppedMember):
    """A key counts in every prefix, and in the namespace of the innermost one that has one."""
    member.execute(QuotaPut("shop", max_objects=2))
    member.execute(QuotaPut("shop", "a/"))
    member.execute(QuotaPut(prefix="a/b/", max_objects=1))
    member.execute(QuotaPut("pay", "a/c/"))
    for key in (b"a/b/1", b"a/1", b"a/c/1", b"a/c/2"):
        member.execute(Put(key))
    assert member.refusal(Put(b"a/b/2")).details["prefix"] == "a/b/"
    assert member.refusal(Put(b"a/2")).details["namespace"] == "shop"
    usage = member.machine.usage
    assert (usage.prefixes["a/"].objects, usage.namespaces["pay"].objects) == (4, 2)


@pytest.mark.parametrize("namespace", ["shop", "shop/prod", "100%", "%2F", "läden"])
def test_documents_count_in_their_namespace(member: SteppedMember, namespace: str):
    """The keys in which the SDK keeps a document are one object of the kind ``config``."""
    member.execute(QuotaPut(namespace, max_bytes=2 * OVERHEAD_BYTES))
    keys = keys_of(namespace, "flags")
    member.execute(Put(keys.document))
    member.execute(Put(keys.change))
    size = len(keys.document) + len(keys.change) + 2 * OVERHEAD_BYTES
    assert member.machine.usage.namespaces[namespace].view().kinds == [KindUsage("config", size, 1)]
    assert member.refusal(Put(keys.document, b"{}")).details["kind"] == "config"


def test_the_number_of_quotas_is_limited(member: SteppedMember):
    """At the limit, existing quotas can still be changed."""
    txn = member.machine.keyspace.begin()
    for number in range(QUOTAS_MAX):
        txn.put(SYSTEM, records.key("namespace", str(number)), records.encode(()))
    txn.commit()
    assert isinstance(member.refusal(QuotaPut("one more")), Exhausted)
    assert member.execute(QuotaPut("7", max_bytes=1)).changed


@pytest.mark.medium
@pytest.mark.parametrize("change", [QuotaPut("shop", "a/", 1), QuotaRemove(prefix="a")])
def test_a_large_prefix_is_counted_in_slices(member: SteppedMember, change: Any):
    """Until the last slice, the counters are those from before the entry."""
    machine, count = member.machine, 4 * max(LARGE, RECORDS_PER_STEP)
    member.execute(QuotaPut("pay", "a"))
    member.execute(QuotaPut(prefix="a/"))
    member.execute(Txn(success=[Put(b"a/%d" % number) for number in range(count)]))
    for body in (change, Delete(b"a/", b"a0")):
        before = counters(machine)
        data = machine.codec.encode(Envelope(FORMAT, 0, 0, 0, "", "", "", "", 0, body))
        steps = machine.apply(Entry(machine.term, machine.index + 1, data=data))
        assert isinstance(steps, Generator)
        for _ in range(count // RECORDS_PER_STEP):
            next(steps)
            assert counters(machine) == before
        drain(steps)
        assert counters(machine) == recount(machine) != before
    assert not machine.keyspace.key_count(USER)


def test_a_domain_is_counted_without_declaring_anything():
    """Its records are objects under its name, and its commands are refused at the quota."""

    def store(txn: DomainTxn, command: Do) -> None:
        txn.put(systemkey.pack("shop", "widgets", "widget", command.puts[0]), b"")

    member = SteppedMember((*DOMAINS, Domain("widgets", {Do: DomainCommand(store, OPEN)})))
    member.execute(QuotaPut("shop", max_objects=1))
    member.execute(Do(puts=["a"]))
    assert member.refusal(Do(puts=["b"])).details["kind"] == "widgets"


PREFIXES = ("a", "a/", "a/b", "a/b/", "b", "c", "config/", "config/x", "config/x/", "ä")
ENDINGS = (b"", b"/1", b"/b/1", b"x/doc", b"/doc#change", b"\xff", b"\0")


def random_command(rng: Random) -> Any:
    def key() -> bytes:
        return rng.choice(PREFIXES).encode() + rng.choice(ENDINGS)

    def put() -> Put:
        return Put(key(), b"x" * rng.choice((0, 10, 500)), lease=rng.choice((0, 0, 9)))

    namespace, prefix = rng.choice(("", "x", "y")), rng.choice(("", *PREFIXES))
    return rng.choice(
        (
            *(put(), put(), put(), Delete(key()), Delete(key(), key())),
            Txn(success=list({each.key: each for each in (put() for _ in range(20))}.values())),
            QuotaPut(namespace, prefix, rng.choice((None, 0, 3000)), rng.choice((None, 0, 9))),
            QuotaRemove("" if prefix else namespace, prefix),
            rng.choice((LeaseRevoke(9), Compact(rng.randrange(1, 300)), put(), put())),
            ServiceRegister(namespace or "x", "api", 5, rng.choice("ab")),
        )
    )


@pytest.mark.medium
@pytest.mark.parametrize("seed", range(4))
def test_counters_equal_a_recount(member: SteppedMember, seed: int):
    """That holds after every entry, after loading the state, and after a restore."""
    rng, machine = Random(seed), member.machine
    member.open_session(5)
    for step in range(250):
        if machine.keyspace.leases.get(9) is None:
            member.grant(9)
        member.propose(random_command(rng))
        member.settle()
        assert not member.faults
        assert counters(machine) == recount(machine), step
        if step % 50 == 49:
            loaded = member.reloaded()
            assert counters(loaded) == counters(machine)
            assert loaded.usage.namespaces.keys() == machine.usage.namespaces.keys()
    member.execute(ServiceRegister("z", "api", 5, "a"))
    reset_for_restore(machine, [1], [])
    assert "z" not in machine.usage.namespaces
    assert counters(machine) == recount(machine)
