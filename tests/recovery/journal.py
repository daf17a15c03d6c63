"""What the application did and saw, for the checker to judge."""

from collections import Counter, defaultdict
from dataclasses import dataclass, field

LOCK = "ledger"
ELECTION = "scheduler"
SERVICE = "shop"
TOPIC = "orders.created"
WORK = "work/"
"""The prefix of guarded writes, whose values are their fencing tokens."""
HANDLED = "handled/"
"""The prefix under which the consumer group writes one key for each message."""


@dataclass
class Shift:
    """The time in which a program worked under a lock or as the leader, by `time.monotonic`."""

    program: str
    token: int
    began_at: float
    worked_until: float
    is_over: bool = False


@dataclass(frozen=True)
class Write:
    """An acknowledged write, named by its key or by the payload of its message."""

    name: str
    revision: int
    sent_at: float
    acknowledged_at: float


@dataclass
class Journal:
    """The records of all programs.

    Attributes:
        shifts: For `LOCK` and `ELECTION`, the shifts in the order in which they began.
        instances: The IDs of the instances that are running.
        readings: For each subscriber, the lists of payloads that it received. It starts a new list
            from the earliest message whenever it is told that it cannot continue.
        rounds: For each program, how often it has completed its work.
        errors: The errors that programs received.
    """

    shifts: defaultdict[str, list[Shift]] = field(default_factory=lambda: defaultdict(list))
    writes: list[Write] = field(default_factory=list)
    instances: set[str] = field(default_factory=set)
    readings: dict[str, list[list[str]]] = field(default_factory=dict)
    rounds: Counter[str] = field(default_factory=Counter)
    errors: list[str] = field(default_factory=list)

    @property
    def at_work(self) -> list[Shift]:
        """The shifts that have not ended."""
        return [shift for each in self.shifts.values() for shift in each if not shift.is_over]
