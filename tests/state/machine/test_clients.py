"""Which clients the request table evicts, and how much it keeps; the same on every member."""

import pytest

from coordinator.state.machine import requests
from coordinator.wire.command import FORMAT, ClientsSeen, Envelope
from coordinator_sdk.errors import Internal, OutcomeUnknown
from coordinator_sdk.protocol.kv import Delete, Put
from tests.support.stepped import SteppedMember, state_of

DAEMON, LOST = 11, 12


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> SteppedMember:
    """Make a member whose cluster remembers few clients, and knows two of them."""
    monkeypatch.setattr(requests, "CLIENTS_MAX", 4)
    member = SteppedMember()
    for client in (DAEMON, LOST):
        member.register(client)
        member.execute(Put(b"a", b"1"), client=client, sequence=1)
    return member


def request(client: int, sequence: int, body: object) -> Envelope[object]:
    """Return a client's request, with the floor 0."""
    return Envelope(FORMAT, client, sequence, 0, "", "", "", "", 0, body)


def knows(member: SteppedMember, client: int) -> bool:
    """Whether a client is known, here and after a start."""
    assert state_of(member.reloaded()) == state_of(member.machine)
    return member.machine.requests.knows(client)


def test_a_live_client_is_not_evicted(member: SteppedMember) -> None:
    """A client that is reported as alive stays, whether or not it writes; a lost one is evicted
    once enough others have registered since."""
    for number in range(1, 10):
        member.register(100 + number)
        if number % 2:
            member.execute(ClientsSeen([DAEMON, 999], []))
        assert knows(member, LOST) == (number <= 4)
    assert knows(member, DAEMON)
    assert not knows(member, 999)
    assert isinstance(member.refusal(Put(b"a", b"2"), client=LOST, sequence=1), OutcomeUnknown)


def test_registering_again_counts_as_activity(member: SteppedMember) -> None:
    """A client that returns counts as recent as a new one."""
    for client in (101, 102, 103):
        member.register(client)
    member.register(LOST)
    for client in (104, 105):
        member.register(client)
    assert (knows(member, LOST), knows(member, DAEMON)) == (True, False)


def test_a_goodbye_removes_the_client(member: SteppedMember) -> None:
    """A client that said goodbye is forgotten, unless it has been used since."""
    seen_index = member.machine.index
    member.execute(Put(b"a", b"2"), client=DAEMON, sequence=2, floor=2)
    member.execute(ClientsSeen([], [(DAEMON, seen_index), (LOST, seen_index), (999, seen_index)]))
    assert (knows(member, DAEMON), knows(member, LOST)) == (True, False)


def test_a_large_result_is_kept(member: SteppedMember) -> None:
    """A client that pops a large job from a queue gets it on retry if the first response was
    lost."""
    job = bytes(1 << 20)
    member.execute(Put(b"job", job))
    first = member.execute(Delete(b"job", prev_kv=True), client=DAEMON, sequence=2)
    assert knows(member, DAEMON)
    member.restart(saves=True)
    again = member.execute(Delete(b"job", prev_kv=True), client=DAEMON, sequence=2)
    assert again == first
    assert again.prev_kvs[0].value == job


def test_results_are_bounded(member: SteppedMember, monkeypatch: pytest.MonkeyPatch) -> None:
    """Results take a bounded number of bytes, per client and in all: the oldest are evicted, and
    then reported as applied."""
    monkeypatch.setattr(requests, "CLIENT_BYTES_MAX", 5000)
    monkeypatch.setattr(requests, "TABLE_BYTES_MAX", 7000)

    def take(client: int, number: int) -> None:
        member.execute(Put(b"%d" % number, bytes(2000)))
        body = Delete(b"%d" % number, prev_kv=True)
        member.execute(body, client=client, sequence=number)

    def is_kept(client: int, number: int) -> bool:
        answer = member.propose(
            Delete(b"%d" % number, prev_kv=True), client=client, sequence=number
        )
        member.settle()
        error = answer.outcome.error
        assert error is None or error[0] == Internal.code
        return error is None

    for number in (2, 3, 4):
        take(LOST, number)
    assert [is_kept(LOST, number) for number in (2, 3, 4)] == [False, True, True]
    take(DAEMON, 2)
    assert [is_kept(LOST, number) for number in (3, 4)] == [True, True]
    assert knows(member, LOST)
    take(DAEMON, 3)
    assert [is_kept(LOST, number) for number in (3, 4)] == [False, False]
    assert [is_kept(DAEMON, number) for number in (2, 3)] == [True, True]
    assert knows(member, DAEMON)
    assert member.machine.requests._bytes.total == member.reloaded().requests._bytes.total < 7000


def test_one_user_does_not_displace_the_results_of_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """A full table drops the results of the user that has the most, although they are newer."""
    monkeypatch.setattr(requests, "TABLE_BYTES_MAX", 7000)
    table = requests.RequestTable({})
    body = Delete(b"a", prev_kv=True)
    for client in range(1, 10):
        table.register(client, client, "ana" if client == 1 else "bob", FORMAT)
        table.record(request(client, 1, body), requests.Outcome(1, bytes(1000)), client, FORMAT)
    found = {client: table.find(client, 1, body) for client in range(1, 10)}
    dropped = [client for client, stored in found.items() if stored is None or stored.truncated]
    assert dropped == [2, 3, 4]
    assert None not in found.values()


def test_one_user_does_not_evict_the_clients_of_another(monkeypatch: pytest.MonkeyPatch) -> None:
    """A disconnected client outlasts any number of another user's, and the table stays bounded."""
    monkeypatch.setattr(requests, "CLIENTS_MAX", 200)
    table = requests.RequestTable({})
    for client in range(1, 2000):
        table.register(client, client, "ana" if client == 1 else "bob", FORMAT)
    assert (table.knows(1), table.knows(2)) == (True, False)
    assert len(table) < 230


def test_outcomes_are_bounded_for_the_largest_user(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its retries are then in doubt, and never applied again. Another user keeps its outcomes."""
    monkeypatch.setattr(requests, "RECORDS_MAX", 50)
    table = requests.RequestTable({})
    body = Put(b"a", b"1")
    for client in range(1, 30):
        table.register(client, client, "ana" if client == 1 else "bob", FORMAT)
        for sequence in range(10):
            table.record(request(client, sequence, body), requests.Outcome(1), client, FORMAT)
    assert sum(len(each.records) for each in table._clients.values()) <= 50
    assert table.find(1, 0, body) is not None
    with pytest.raises(OutcomeUnknown):
        table.find(2, 9, body)
    assert table.has(2, 9)
    assert table.find(2, 10, body) is None


@pytest.mark.medium
def test_outcomes_are_dropped_alike_with_and_without_batches(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """And after a restart; a batch does not apply a request whose outcome was dropped."""
    monkeypatch.setattr(requests, "RECORDS_MAX", 600)
    monkeypatch.setattr(requests, "_FREED_SHARE", 2)
    kept = []
    for is_batched in (False, True):
        member = SteppedMember()
        for client in range(1, 5):
            member.register(client)
            for sequence in range(1, 181):
                member.propose(Put(b"a", b"1"), client=client, sequence=sequence, floor=1)
                if not is_batched:
                    member.settle()
            member.settle()
        member.execute(ClientsSeen([], [(4, member.machine.index)]))
        assert knows(member, 1)
        table = member.machine.requests
        assert table._counts.total == member.reloaded().requests._counts.total
        kept.append([len(each.records) for each in table._clients.values()])
        member.restart(saves=True)
        error = member.refusal(Put(b"a", b"1"), client=1, sequence=180, floor=1)
        assert isinstance(error, OutcomeUnknown)
    assert kept == [[0, 0, 180]] * 2


@pytest.mark.parametrize("sequence", [2, 3])
def test_a_batch_does_not_repeat_a_request_whose_outcome_was_dropped(
    monkeypatch: pytest.MonkeyPatch, sequence: int
) -> None:
    """That includes the last dropped request, while the new ones behind it are applied."""
    member = SteppedMember()
    member.register(DAEMON)
    with monkeypatch.context() as patch:
        patch.setattr(requests, "RECORDS_MAX", 2)
        for each in (1, 2, 3):
            member.execute(Put(b"a", b"1"), client=DAEMON, sequence=each, floor=1)
    revision = member.machine.keyspace.revision
    retry, *later = (
        member.propose(Put(b"a", b"1"), client=DAEMON, sequence=each, floor=1)
        for each in (sequence, *range(4, 20))
    )
    member.settle()
    assert member.machine.keyspace.revision == revision + len(later)
    with pytest.raises(OutcomeUnknown):
        retry.result()


def reloaded(table: requests.RequestTable) -> requests.RequestTable:
    """Load the rows of a table that has not been saved before."""
    loaded = requests.RequestTable({})
    rows = [(client, row) for client, row in table.dump_changes().items() if row is not None]
    list(loaded.load_steps(rows, 1000))
    return loaded


@pytest.mark.parametrize(("format", "is_kept"), [(5, True), (FORMAT, False)])
def test_errors_count_against_the_size_limits(format: int, is_kept: bool) -> None:
    """A refusal whose text was dropped is still that refusal, and never reported as applied."""
    table, body = requests.RequestTable({}), Put(b"a", b"1")
    error = ("conflict", "x" * (requests.CLIENT_BYTES_MAX // 8), {"name": "a"})
    table.register(1, 1, "ana", format)
    for sequence in range(10):
        outcome = requests.Outcome(1, None, error)
        table.record(request(1, sequence, body), outcome, 2 + sequence, format)
    for each in (table, reloaded(table)):
        oldest, newest = each.find(1, 0, body), each.find(1, 9, body)
        assert oldest is not None
        assert oldest.error is not None
        assert newest is not None
        assert (newest.error, oldest.error[0], oldest.truncated) == (error, "conflict", False)
        assert (oldest.error == error) == is_kept


def test_a_retry_gets_the_whole_error(member: SteppedMember) -> None:
    """Also after a restart."""
    body = Put(b"a", b"2", lease=77)
    first = member.refusal(body, client=DAEMON, sequence=2)
    member.restart(saves=True)
    again = member.refusal(body, client=DAEMON, sequence=2)
    assert (type(again), again.message, again.details) == (
        type(first),
        first.message,
        first.details,
    )


@pytest.mark.medium
@pytest.mark.parametrize(("limit", "size"), [("RECORDS_MAX", 1), ("TABLE_BYTES_MAX", 10)])
def test_an_overflow_touches_few_clients(
    monkeypatch: pytest.MonkeyPatch, limit: str, size: int
) -> None:
    """However many there are, so that the member does not pause."""
    count = 16 * requests.DROPPED_CLIENTS_MAX
    monkeypatch.setattr(requests, limit, count * size)
    table, outcome = requests.RequestTable({}), requests.Outcome(1, bytes(8))
    for client in range(1, count + 2):
        table.dump_changes()
        table.register(client, client, "ana", FORMAT)
        table.record(request(client, 1, Put(b"a", b"1")), outcome, client, FORMAT)
    assert list(table.dump_changes()) == [count + 1, *range(1, requests.DROPPED_CLIENTS_MAX + 1)]


def test_a_claimed_client_is_dropped_alike_after_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    """It keeps its age among the clients of its new user."""
    monkeypatch.setattr(requests, "RECORDS_MAX", 3)
    table, body = requests.RequestTable({}), Put(b"a", b"1")
    for client, actor in enumerate(("", "ana", "ana"), 1):
        table.register(client, client, actor, FORMAT)
        table.record(request(client, 1, body), requests.Outcome(1), client, FORMAT)
    table.claim(1, "ana")
    for each in (table, reloaded(table)):
        each.record(request(3, 2, body), requests.Outcome(1), 4, FORMAT)
        assert [len(each._clients[client].records) for client in (1, 2, 3)] == [0, 1, 2]
