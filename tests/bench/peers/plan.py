"""Which workload is compared with which systems, and by which figure."""

from __future__ import annotations

from dataclasses import dataclass, replace

LIMIT = "limit"
"""The contestant that stands for the trips and syncs that Raft needs."""
TITLES = {
    LIMIT: "Raft's limit",
    "ours": "Coordinator",
    "etcd": "etcd",
    "consul": "Consul",
    "redis": "Redis",
    "redis/pipelined": "Redis pipelined",
    "redis/impatient": "Redis polled every 10 ms",
    "redis/streams": "Redis streams",
    "redis/one-by-one": "Redis streams",
    "redis/batches": "Redis streams with batched `XACK`",
    "redis/list": "Redis `BLPOP`",
    "redis/sorted": "Redis sorted set",
    "redis-everysec": "Redis `everysec` (less durable)",
    "redis-everysec/pipelined": "Redis pipelined, `everysec` (less durable)",
    "zookeeper": "ZooKeeper",
    "zookeeper/synced": "ZooKeeper with `sync`",
    "apscheduler": "APScheduler",
}
"""A system, and after a slash a special way of using it."""


@dataclass(frozen=True)
class Placement:
    """The conditions of a row across zones.

    Attributes:
        round_trip_ms: The delay between any two members.
        at_leader: Whether the clients use the leader or a follower. With None, they are given all
            members and run in each zone in turn, with the same delay to the other zones.
        commits: How many consecutive commits the operation needs; 0 for a read.
    """

    round_trip_ms: int
    at_leader: bool | None
    commits: int


@dataclass(frozen=True)
class Compared:
    """One row: a workload, the figure that counts, and the contestants besides ours.

    Rows that differ only in title and figure are measured once.

    Attributes:
        title: What the pages call it.
        figure: The key of the figure; one that ends in ``_ms`` is a time, any other a rate.
        unit: What the pages write after the figure.
        against: Keys of `TITLES`.
        workload: Its name in the client programs.
        members: The size of the cluster.
        client: The program that loads every system; by default each has its own.
        placement: Set if the members use TLS, a login and delayed links.
        failed: The key of the percentage of calls that failed or hung, shown beside the figure.
    """

    title: str
    figure: str
    unit: str
    against: tuple[str, ...]
    workload: str
    members: int = 1
    client: str = ""
    placement: Placement | None = None
    failed: str = ""

    @property
    def is_time(self) -> bool:
        """Whether a lower figure is better."""
        return self.figure.endswith("_ms")

    @property
    def has_default_clients(self) -> bool:
        """Whether the clients choose among all members, which needs real network delay."""
        return self.placement is not None and self.placement.at_leader is None

    @property
    def work(self) -> Compared:
        """The row without its presentation; equal for rows that are measured together."""
        return replace(self, title="", figure="", unit="", failed="")

    def program(self, contestant: str) -> tuple[str, str]:
        """Return the client module of a contestant, and the workload's name in it."""
        system, _, way = contestant.partition("/")
        if self.placement:
            return f"zoned_{system}", self.workload
        if self.client:
            return self.client, f"{self.workload}/{system}"
        return system.partition("-")[0], f"{self.workload}/{way}" if way else self.workload


def _native(title: str, peer: str, workload: str) -> Compared:
    return Compared(title, "requests_per_s", "/s", (peer,), workload, client="native")


def _on_three(name: str, *against: str) -> Compared:
    alone = ON_ONE[name]
    return replace(alone, title=f"{alone.title}; three members", against=against, members=3)


NEAR_MS, FAR_MS = 2, 20
SYNCED = ("etcd", "redis", "zookeeper")
POLLING = (*SYNCED, "redis/impatient")
SEMAPHORES = ("redis/list", "redis/sorted", "zookeeper")

CALLS = (
    ("lock", "lock and unlock", 2),
    ("handover", "lock hand-over", 1),
    ("register", "registration until a watcher sees it", 1),
    ("discover", "linearizable discovery", 0),
    ("publish", "publish until delivery", 1),
)
"""The workload, title and number of commits of each row across zones."""
DEFAULT_CLIENTS = {
    f"{workload}_default": Compared(
        title,
        "mean_ms",  # A median would hide the calls that travel farther than most.
        "ms",
        ("etcd",),
        workload,
        members=3,
        placement=Placement(NEAR_MS, None, commits),
    )
    for workload, title, commits in CALLS
}
ZONES = {
    f"{workload}_{round_trip_ms}ms_{role}": Compared(
        f"{title}, at {member}" + f"; {FAR_MS} ms apart" * (round_trip_ms == FAR_MS),
        "p50_ms",
        "ms p50",
        ("etcd", LIMIT),
        workload,
        members=3,
        placement=Placement(round_trip_ms, role == "leader", commits),
    )
    for round_trip_ms in (NEAR_MS, FAR_MS)
    for workload, title, commits in CALLS
    for role, member in (("leader", "the leader"), ("follower", "a follower"))
}
ON_ONE: dict[str, Compared] = {
    "put_c1": Compared(
        "put, one caller", "p50_ms", "ms p50", (*SYNCED, "redis-everysec"), "put_c1"
    ),
    "put_c64": Compared(
        "put, 64 callers",
        "puts_per_s",
        "/s",
        (*SYNCED, "redis/pipelined", "redis-everysec/pipelined"),
        "put_c64",
    ),
    "get_c64": Compared(
        "linearizable get, 64 callers", "gets_per_s", "/s", (*SYNCED, "redis/pipelined"), "get_c64"
    ),
    "lock_uncontended": Compared(
        "lock and unlock, one caller",
        "pairs_per_s",
        "pairs/s",
        ("etcd", "zookeeper", "redis-everysec"),
        "lock_uncontended",
    ),
    "locks_c64": Compared(
        "lock and unlock, 64 callers on 64 locks",
        "pairs_per_s",
        "pairs/s",
        ("etcd", "redis-everysec"),
        "locks_c64",
    ),
    "lock_handover": Compared(
        "lock hand-over to the next of 10 waiters", "p50_ms", "ms p50", POLLING, "lock_handover"
    ),
    "lock_closed": Compared(
        "10 clients looping on one lock",
        "handovers_per_s",
        "hand-overs/s",
        ("etcd", "zookeeper", "redis/impatient"),
        "lock_closed",
    ),
    "semaphore_closed": Compared(
        "20 clients on a semaphore of 4", "grants_per_s", "grants/s", SEMAPHORES, "semaphore_closed"
    ),
    "semaphore_wait": Compared(
        "wait time for one of 4 permits", "p99_ms", "ms p99", SEMAPHORES, "semaphore_closed"
    ),
    "shared_closed": Compared(
        "9 readers and a writer on one lock",
        "reads_per_s",
        "reads/s",
        ("zookeeper",),
        "shared_closed",
    ),
    "shared_wait": Compared(
        "writer wait time with 9 readers", "p50_ms", "ms p50", ("zookeeper",), "shared_closed"
    ),
    "list_1000": Compared(
        "list 1,000 unchanged instances", "lists_per_s", "/s", ("etcd", "redis"), "list_1000"
    ),
    "fanout": Compared(
        "event to 1,000 watchers", "deliveries_per_s", "deliveries/s", ("etcd",), "fanout"
    ),
    "pubsub": Compared(
        "publish to subscriber, 64 publishers",
        "messages_per_s",
        "messages/s",
        ("etcd", "redis", "redis/streams"),
        "pubsub",
    ),
    **{
        f"workers_{workers}": Compared(
            f"consumer group of {workers}, 64 publishers",
            "messages_per_s",
            "messages/s",
            ("redis/one-by-one", "redis/batches"),
            f"workers_{workers}",
        )
        for workers in (1, 10, 100)
    },
    "schedules_due": Compared(
        "100 schedules due in the same second",
        "runs_per_s",
        "runs/s",
        ("apscheduler",),
        "schedules_due",
    ),
    "schedules_wait": Compared(
        "start delay with 100 schedules due",
        "p50_ms",
        "ms p50",
        ("apscheduler",),
        "schedules_due",
    ),
}
REDIS = {
    f"{name}_redis": replace(ON_ONE[name], against=(contestant,))
    for name, contestant in (
        ("lock_uncontended", "redis"),
        ("locks_c64", "redis"),
        ("pubsub", "redis/pipelined"),
    )
}
ON_THREE = {
    "put_c1_on_three": _on_three("put_c1", "etcd", "zookeeper"),
    "put_c64_on_three": _on_three("put_c64", "etcd", "zookeeper"),
    "get_c64_on_three": _on_three("get_c64", "etcd", "zookeeper/synced"),
    "lock_handover_on_three": _on_three("lock_handover", "etcd"),
}
NATIVE = {
    **{
        f"discovery{suffix}_c{connections}": _native(
            f"HTTP discovery{words}, {shown}", "consul", f"discovery{suffix}_c{connections}"
        )
        for suffix, words in (("", ""), ("_changing", " while instances change"))
        for connections, shown in ((1, "1 connection"), (50, "50 connections"))
    },
    **{
        f"grpc_{call}_{connections}x{streams}": _native(
            f"gRPC {call}, {connections} × {streams}",
            "etcd",
            f"grpc_{call}_{connections}x{streams}",
        )
        for call in ("put", "get")
        for connections, streams in ((1, 1), (10, 10), (200, 1))
    },
}
FAIRNESS = {
    name: Compared(title, "slowest_ms", "ms", (), name)
    for name, title in (
        ("slowest_lock", "slowest lock and unlock while another client requests 10,000 locks"),
        ("slowest_put", "slowest put while 10,000 callers queue for a semaphore"),
    )
}
FAILOVER = {
    f"failover_{how}": Compared(
        title,
        f"{how}_ms",
        "ms",
        ("etcd",),
        "failover",
        3,
        "failover",
        failed=f"{how}_failed_percent",
    )
    for how, title in (
        ("killed", "gap in writes when the leader is killed"),
        ("follower", "gap in writes when a follower freezes"),
        ("frozen", "gap in writes when the leader freezes"),
        ("new_client", "gap in writes when the leader freezes, without a standby"),
    )
}
COMPARED = DEFAULT_CLIENTS | ZONES | FAILOVER | NATIVE | REDIS | ON_ONE | ON_THREE | FAIRNESS

TABLES = {
    "zones": list(DEFAULT_CLIENTS),
    "failover": list(FAILOVER),
    "servers": ["discovery_c50", "grpc_put_1x1", "grpc_put_10x10", "grpc_get_10x10"],
    "clients": list(REDIS),
}
"""The rows of the performance page, chosen by what users do most and not by their results."""
PUBLISHED = [name for names in TABLES.values() for name in names]
SHOWN_TOGETHER = [*TABLES.values(), [*TABLES["zones"], *TABLES["failover"]]]
"""The rows that must come from one machine. The README's table draws on the last group."""
