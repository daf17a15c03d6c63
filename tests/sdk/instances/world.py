"""A picker with instances, a clock and seeded randomness."""

from __future__ import annotations

import random
from collections import Counter
from typing import Any

import pytest

from coordinator_sdk import Picker
from coordinator_sdk.protocol.services import Instance


class World:
    """Instances, a clock and seeded chance, with a picker for them."""

    def __init__(self, *instances: Instance, zone: str = "") -> None:
        self.instances = {instance.instance: instance for instance in instances}
        self.at = 1000.0
        self.picker = Picker(
            "web",
            lambda: self.instances,
            zone=zone,
            now=lambda: self.at,
            random=random.Random(7).random,
        )

    def shares(self, calls: int = 4000) -> dict[str, float]:
        """The share that each instance gets of calls that come one after the other."""
        counts: Counter[str] = Counter()
        for _ in range(calls):
            with self.picker.pick() as instance:
                counts[instance.instance] += 1
        return {name: round(count / calls, 1) for name, count in counts.items()}

    def fail(self, name: str, times: int) -> None:
        """Let calls at an instance fail."""
        others = set(self.instances) - {name}
        for _ in range(times):
            with pytest.raises(OSError, match="broken"), self.picker.pick(others):
                raise OSError("broken")


def instance(name: str, **fields: Any) -> Instance:
    place = fields.pop("session", 1), fields.pop("address", "10.0.0.5"), 80
    return Instance("default", "web", name, *place, **fields)
