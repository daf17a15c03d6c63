"""A transaction that would hold up every member, or could not be answered, is refused first."""

import base64
import random
from contextlib import nullcontext

import pytest

from coordinator.state.keyspace.key_ranges import KeyRanges
from coordinator.state.keyspace.scan_limit import (
    RETURNED_BYTES_MAX,
    SCANNED_KEYS_MAX,
    check_scan_limit,
)
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.kv import Compare, Delete, Put, Range, Txn
from tests.domains.small_node import Small
from tests.support.member import running

KEYS = 2000


def nested(leaf):
    """Return a valid transaction that has a transaction 40 times."""
    return Txn(success=[Put(b"z"), *[leaf] * 40])


@pytest.fixture
def connection():
    """Connect to a member that has some keys."""
    small = Small()
    for number in range(KEYS):
        small.node.execute(Put(b"k%d" % number))
    return small.connect()


@pytest.mark.medium
@pytest.mark.parametrize(
    "leaf",
    [
        Txn(compare=[Compare(0, 1, b"k", range_end=b"l")] * 32),
        Txn(success=[Range(b"k", b"l")] * 32),
        Txn(failure=[Range(b"k", b"l", revision=2, limit=1)] * 32),
        Txn(success=[Delete(b"k", b"l")] * 32),
    ],
    ids=["compares", "reads", "past reads", "deletions"],
)
async def test_ranges_that_cover_too_many_keys_never_reach_the_log(connection, leaf):
    """Nesting multiplies the scans of a range; the error names the limit."""
    index = connection.node.machine.index
    with pytest.raises(InvalidRequest, match=f"at most {SCANNED_KEYS_MAX:,}"):
        connection.ask(nested(leaf))
    assert connection.node.machine.index == index


async def test_ranges_over_the_transactions_own_puts_count():
    """The keyspace is empty, but the ranges would scan the keys that were just written."""
    puts = [Txn(success=[Put(b"k%d.%d" % (a, b)) for b in range(40)]) for a in range(30)]
    reads = [Txn(success=[Range(b"k", b"l", min_mod_revision=99)] * 40)] * 30
    with pytest.raises(InvalidRequest, match=f"at most {SCANNED_KEYS_MAX:,}"):
        Small().connect().ask(Txn(success=[*puts, *reads]))


@pytest.mark.medium
@pytest.mark.parametrize(
    ("first", "read"),
    [
        (Range(b"a"), Range(b"large")),
        (Range(b"a"), Range(b"k", b"m", limit=1, sort_order=2)),
        (Range(b"a"), Range(b"k", b"m", limit=1, sort_order=2, sort_target=2)),
        (Range(b"a"), Range(b"k", b"l", keys_only=True)),
        (Range(b"a"), Range(b"old", revision=KEYS + 2)),
        (Put(b"new", bytes(1 << 20)), Range(b"new")),
        (Delete(b"k", b"l"), Range(b"k", b"m", limit=1)),
        (Range(b"a"), Range(b"l", b"m", keys_only=True, sort_target=4, limit=1)),
    ],
    ids=[
        *("one key", "the last key", "the newest key", "many keys", "a past value", "an own put"),
        *("the first key after an own deletion", "sorted by value"),
    ],
)
async def test_reads_that_would_exhaust_memory_are_refused(connection, first, read):
    """A few kilobytes could ask for the same data thousands of times; twice is no problem."""
    for change in (Put(b"old", bytes(1 << 20)), Delete(b"old"), Put(b"large", bytes(1 << 20))):
        connection.node.execute(change)
    with pytest.raises(InvalidRequest, match=f"at most {RETURNED_BYTES_MAX:,}"):
        connection.ask(Txn(success=[first, *[read] * 100]))
    check_scan_limit(connection.node.keyspace, Txn(success=[first, read], failure=[read]))


@pytest.mark.medium
async def test_an_unrelated_deletion_changes_nothing(connection):
    """Reads of a range's first key stay cheap unless the transaction deletes in that range."""
    first_keys = [Txn(success=[Range(b"k", b"l", limit=1)] * 30)] * 30
    check_scan_limit(connection.node.keyspace, Txn(success=[Delete(b"x", b"\0"), *first_keys]))


def test_key_ranges_agree_with_a_list_of_ranges():
    """The union that finds overlapping writes answers as a scan of all its ranges would."""
    rng, keys = random.Random(1), [bytes([number]) for number in range(30)]
    for _ in range(300):
        added = [(rng.choice(keys), rng.choice(keys)) for _ in range(rng.randrange(5))]
        union = KeyRanges()
        for lower, upper in added:
            union.add(lower, upper)
        covered = [key for key in keys if any(lower <= key < upper for lower, upper in added)]
        assert [key for key in keys if union.overlaps(key, key + b"\0")] == covered
        lower, upper = sorted(rng.sample(keys, 2))
        assert union.overlaps(lower, upper) == any(lower <= key < upper for key in covered)


@pytest.mark.parametrize("revision", [0, 2])
@pytest.mark.parametrize("format", [5, 6])
async def test_data_that_arrives_after_the_first_check_counts(format, revision):
    """The limit is checked again when the transaction is applied, from format 6 on."""
    node = Small(format=format).node
    node.execute(Put(b"large", bytes(1 << 20)))
    txn = Txn(success=[Put(b"z"), *[Range(b"large", revision=revision)] * 100])
    with pytest.raises(InvalidRequest, match="bytes in total") if format == 6 else nullcontext():
        assert node.execute(txn).succeeded


@pytest.mark.medium
async def test_ranges_that_scan_little_are_not_limited(connection):
    """Counts, and reads of the first or last key, cost the same in a range of any size."""
    cheap = [
        Range(b"k", b"l", count_only=True),
        Range(b"k", b"l", limit=1),
        Range(b"k", b"l", limit=1, sort_order=2),
    ]
    proposed = []
    connection.node.propose = lambda body, **context: proposed.append(body)
    connection.table.pop(Txn, None)
    connection.send_request(nested(Txn(success=[*cheap] * 20)))
    assert (len(proposed), connection.failures) == (1, {})


@pytest.mark.medium
@pytest.mark.parametrize("depth", [48, 49, 50])
async def test_a_deeply_nested_transaction_is_answered_or_not_applied(tmp_path, depth):
    """Over etcd's JSON gateway it succeeds, or is refused with nothing changed."""
    body = {"success": [{"request_put": {"key": base64.b64encode(b"a").decode()}}]}
    for _ in range(depth):
        body = {"success": [{"request_txn": body}]}  # type: ignore[dict-item]
    async with running(tmp_path) as member:
        before = member.node.revision
        answer = await member.request("POST", "/v3/kv/txn", body)
        assert (answer.status, member.node.revision - before) == (
            (200, 1) if depth < 49 else (400, 0)
        )
