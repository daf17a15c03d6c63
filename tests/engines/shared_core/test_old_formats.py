"""A replica that finds a format below `LOWEST` leaves the work to older replicas."""

from coordinator.wire.command import LOWEST, FormatRaise
from coordinator_sdk.protocol.kv import LeaseGrant
from tests.engines.shared_core.replicas import Cluster


def test_no_lease_ends_while_clients_cannot_renew_it() -> None:
    """A lease gets its whole TTL once the replica serves."""
    cluster = Cluster(1, format=LOWEST - 1)
    (replica,) = cluster.replicas
    replica.execute(LeaseGrant(ttl_ms=3000, lease=7))
    cluster.advance(12_000)
    replica.execute(FormatRaise(LOWEST))
    cluster.advance(2500)
    assert replica.machine.keyspace.leases.get(7) is not None
    cluster.advance(2000)
    assert replica.machine.keyspace.leases.get(7) is None


def test_duties_are_passed_on_and_return_if_that_replica_is_silent() -> None:
    cluster = Cluster(2, format=LOWEST - 1)
    cluster.advance(1000)
    first = cluster.duty_replica
    (second,) = [each for each in cluster.replicas if each is not first]
    first.sequencer.assign_duties(second.member)
    cluster.advance(5000)
    assert (first.replica.is_leader, second.replica.is_leader) == (False, True)
    cluster.asleep.append(second)
    cluster.advance(5000)
    assert first.replica.is_leader
