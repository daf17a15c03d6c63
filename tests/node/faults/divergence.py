"""Makes a member's state diverge, and waits for the detection and the repair."""

from __future__ import annotations

from coordinator.node.node import Node
from coordinator.state.keyspace.records import USER
from coordinator_sdk.protocol.kv import Put
from tests.node.running import value
from tests.support.virtual import VirtualCluster


async def write(members: VirtualCluster, count: int = 10) -> int:
    """Write some keys; give the index of the first entry."""
    leader = members.leader()
    first = leader.machine.index + 1
    for number in range(count):
        await leader.execute(Put(b"key%d" % number, b"value"))
    return first


async def compared(members: VirtualCluster) -> None:
    """Wait until all members that run have compared all there is."""
    nodes = [host.node for host in members.hosts if host.node is not None]

    def have() -> bool:
        last = members.leader().machine.index
        return all(
            node.machine.index == last and node.cluster.comparison.index == last for node in nodes
        )

    await members.until(have)


def spoil(node: Node) -> None:
    """Alter a value in the memory of a member, so that what reads it goes another way."""
    store = node.keyspace.stores[USER]
    store.live[b"key1"].value = b"VALUE"
    store.digests.clear()


async def healed(members: VirtualCluster, node: Node) -> None:
    """Wait until a member serves again, has the right state, and no alarm is left."""
    await members.until(lambda: node.refusal is None)
    await members.until(lambda: not members.leader().machine.alarms)
    await compared(members)
    assert value(node, b"key1") == b"value"
    assert {host.node.machine.chain for host in members.hosts if host.node is not None} == {
        members.leader().machine.chain
    }
