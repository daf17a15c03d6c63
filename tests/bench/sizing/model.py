"""Works out how many members, and how many groups of them, a fleet needs.

Every member stores every write and carries its share of the clients, with their sessions and
watches. The leader also has the writes confirmed by the others, and renews the sessions of all. So
more members carry more clients and watches; more writes and sessions need more groups.
"""

from __future__ import annotations

from itertools import count

from msgspec import Struct

MEMBERS = (3, 5, 7, 9)
"""Members of a group: up to five of them vote, the others are learners, which only carry."""
BUSY_MAX = 0.5
"""The share of a core that a member may have to do in ordinary times."""
MEMORY_MB_MAX = 8000


class Write(Struct, frozen=True):
    """What a write costs a member, in microseconds of CPU time.

    Attributes:
        together_us: Among many at the same time, which share a turn and a sync.
        alone_us: By itself.
    """

    together_us: float
    alone_us: float

    def at(self, rate: float, turns: float) -> float:
        """Give the microseconds a second at a rate, of which so many a second stand alone."""
        alone = min(rate, turns)
        return rate * self.together_us + alone * max(0.0, self.alone_us - self.together_us)


class Costs(Struct, frozen=True):
    """What one of each costs a member, in memory and in CPU time.

    Attributes:
        base_mb: A member without anything.
        client_kb: A connected client with its session.
        instance_kb: A registered instance; every member has all of them.
        watch_kb: A watch of the instances of a service.
        turns: Up to so many writes a second stand alone.
        put: A write of a key, to the only member.
        confirm: The same write for each further member, to the leader.
        follow: The same write, to every other member.
        change_us: A change of an instance, to the only member.
        notify_us: That change for each client that watches the service, to that client's member.
        client_us: A connected client with its session for a second, to the member that it has.
        renew_us: The same, to the leader if the client has another member.
    """

    base_mb: float
    client_kb: float
    instance_kb: float
    watch_kb: float
    turns: float
    put: Write
    confirm: Write
    follow: Write
    change_us: float
    notify_us: float
    client_us: float
    renew_us: float


class Fleet(Struct, frozen=True):
    """What there is, and what happens in a second.

    Attributes:
        processes: Processes, each with a connection, a session and an instance of a service.
        services: The services that they are instances of.
        watches: Watches of services that they have, all together.
        changes: Instances that come, go or change their status in a second.
        puts: Writes of keys, messages, locks and the like in a second.
    """

    processes: int
    services: int
    watches: int
    changes: float
    puts: float

    def part(self, groups: int) -> Fleet:
        """Give what each of several groups has, if they share the work evenly."""
        return Fleet(
            -(-self.processes // groups),
            -(-self.services // groups),
            -(-self.watches // groups),
            self.changes / groups,
            self.puts / groups,
        )


class Load(Struct, frozen=True):
    """What the members of a group have to do.

    Attributes:
        leader: What the leader does, in parts of a core.
        other: The same of another member.
        memory_mb: What each has in memory.
    """

    leader: float
    other: float
    memory_mb: float

    @property
    def fits(self) -> bool:
        """Whether there is room for a burst, and for the clients of a member that is lost."""
        return max(self.leader, self.other) <= BUSY_MAX and self.memory_mb <= MEMORY_MB_MAX


class Plan(Struct, frozen=True):
    """A cluster, or several: how many groups, of how many members each, and their load."""

    groups: int
    members: int
    load: Load


def load_of(costs: Costs, fleet: Fleet, members: int) -> Load:
    """Work out what the members of one group have to do for a fleet."""
    others = members - 1
    clients, watches = fleet.processes / members, fleet.watches / members
    notifications = fleet.changes * fleet.watches / max(fleet.services, 1) / members
    carried_us = clients * costs.client_us + notifications * costs.notify_us
    # What a change costs beside a write of a key, it costs every member.
    extra_us = fleet.changes * max(0.0, costs.change_us - costs.put.alone_us)
    writes = fleet.puts + fleet.changes
    led_us = costs.put.at(writes, costs.turns) + others * costs.confirm.at(writes, costs.turns)
    renewed_us = (fleet.processes - clients) * costs.renew_us
    memory_kb = (
        clients * costs.client_kb + watches * costs.watch_kb + fleet.processes * costs.instance_kb
    )
    return Load(
        (carried_us + extra_us + led_us + renewed_us) / 1e6,
        (carried_us + extra_us + costs.follow.at(writes, costs.turns)) / 1e6 if others else 0.0,
        costs.base_mb + memory_kb / 1000,
    )


def plan_for(costs: Costs, fleet: Fleet) -> Plan:
    """Give the fewest groups, and of these the fewest members, that have room for a fleet.

    Raises:
        ValueError: Not even a group for each process has.
    """
    for groups in count(1):
        for members in MEMBERS:
            load = load_of(costs, fleet.part(groups), members)
            if load.fits:
                return Plan(groups, members, load)
        if groups > fleet.processes:
            break
    raise ValueError(f"no number of groups has room for {fleet}")
