"""What torch asks of a rendezvous backend and of its store: ``python drive_rendezvous.py PORT``."""

import sys
import threading
from datetime import timedelta

import torch.distributed.elastic.rendezvous  # noqa: F401 - it imports the next one itself
from coordinator_torchrun import CoordinatorBackend, CoordinatorStore
from torch.distributed import DistStoreError, PrefixStore
from torch.distributed.elastic.rendezvous import RendezvousConnectionError
from torch.distributed.elastic.utils.store import synchronize

from coordinator_sdk.sync import Client

with Client(f"127.0.0.1:{sys.argv[1]}", timeout=20) as client:
    lease = client.leases.grant(60)
    backend = CoordinatorBackend(client, "state", lease)
    assert backend.get_state() is None
    assert backend.set_state(b"late", token="another backend's") is None
    assert backend.set_state(b"late", token=7) is None
    _, first, is_set = backend.set_state(b"one")
    assert is_set
    assert backend.set_state(b"two") == (b"one", first, False)
    _, second, is_set = backend.set_state(b"two", first)
    assert is_set
    assert (
        backend.set_state(b"three", first)
        == (b"two", second, False)
        == (*backend.get_state(), False)
    )

    facts = CoordinatorStore(client, "store/", lease)
    store = PrefixStore("round-1", facts)
    assert [store.add("number", 2), store.add("number", 3)] == [2, 5]
    store.set("here", b"\xff")
    assert store.check(["here"])
    assert not store.check(["here", "gone"])
    try:
        store.wait(["here", "gone"], timedelta(milliseconds=10))
        sys.exit("it waits for nothing")
    except DistStoreError as error:
        text = str(error)
    assert "nobody has set 'round-1/gone' in time" in text
    gathered = {}

    def exchange(rank):
        gathered[rank] = synchronize(store, b"%d" % rank, rank, 3, "facts/")

    agents = [threading.Thread(target=exchange, args=(rank,)) for rank in range(3)]
    for agent in agents:
        agent.start()
    for agent in agents:
        agent.join()
    assert gathered == dict.fromkeys(range(3), [b"0", b"1", b"2"])
try:
    backend.get_state()
except RendezvousConnectionError:
    sys.stdout.write("all of it works\n")
