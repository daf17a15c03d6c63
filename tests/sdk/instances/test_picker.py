"""Load balancing: which instance gets a call, with time and randomness set by the test."""

from __future__ import annotations

import re
from collections import Counter

import pytest

from coordinator_sdk import InvalidRequest, NoInstance, Picker
from tests.sdk.instances.world import World, instance


def test_static_hosts_share_calls() -> None:
    """Unregistered hosts share calls, and one that fails gets none for a while."""
    picker = Picker.of_hosts(["db1:5432", "db2:5432", "[::1]:5432"], name="replicas")
    assert picker.hosts() == ["[::1]:5432", "db1:5432", "db2:5432"]
    for _ in range(5):
        with pytest.raises(OSError, match="broken"), picker.pick(["db1:5432", "[::1]:5432"]):
            raise OSError("broken")
    picks = [picker.pick() for _ in range(60)]
    assert {(pick.instance.address, pick.instance.port) for pick in picks} == {
        ("db1", 5432),
        ("::1", 5432),
    }


@pytest.mark.parametrize("host", ["http://db1", "db1:many", "db1/x", "", "ada@db1"])
def test_an_invalid_host_is_rejected(host: str) -> None:
    """The error names the invalid host and the expected form."""
    with pytest.raises(InvalidRequest, match=f"hosts: .*{re.escape(repr(host))}"):
        Picker.of_hosts(["db2", host])


def test_calls_are_shared_by_weight() -> None:
    """Sequential calls are distributed by weight."""
    world = World(instance("a", weight=1), instance("b", weight=4), instance("c", weight=0))
    assert world.shares() == {"a": 0.2, "b": 0.8}


def test_the_less_busy_of_two_instances_is_picked() -> None:
    """Long calls are spread evenly, and an instance that hangs gets hardly any more."""
    world = World(*(instance(name) for name in "abcd"))
    picks = [world.picker.pick() for _ in range(400)]
    counts = Counter(pick.instance.instance for pick in picks)
    assert max(counts.values()) - min(counts.values()) < 10
    for pick in picks:
        if pick.instance.instance != "a":
            pick.end()
    assert "a" not in world.shares(100)


def test_the_local_zone_is_preferred() -> None:
    """Other zones get calls only while no instance in the local zone takes any."""
    world = World(instance("a", zone="eu"), instance("b", zone="us"), zone="eu")
    assert world.shares(20) == {"a": 1.0}
    world.instances = {**world.instances, "a": instance("a", zone="eu", status="draining")}
    assert world.shares(20) == {"b": 1.0}
    assert World(instance("b", zone="us"), instance("a", zone="eu"), zone="us").picker.hosts()


def test_a_failing_instance_is_ejected() -> None:
    """After five errors in a row it gets no calls for 30 s, and again after one more; a success
    resets the count, and a cancelled call does not count. A restarted process starts afresh."""
    world = World(*(instance(name) for name in "abc"))
    world.fail("a", 4)
    with world.picker.pick("bc"):
        pass
    world.fail("a", 4)
    assert "a" in world.shares(50)
    world.fail("a", 4)
    world.picker.pick("bc").end(is_error=None)
    world.fail("a", 1)
    assert "a" not in world.shares(50)
    with world.picker.pick("bc") as last:  # better than nobody
        assert last.instance == "a"
    world.fail("a", 5)
    world.at += 30
    world.fail("a", 1)
    assert "a" not in world.shares(50)
    world.at += 30
    assert "a" in world.shares(50)
    world.fail("a", 5)
    world.instances = {**world.instances, "a": instance("a", session=2)}
    assert "a" in world.shares(50)


def test_at_most_half_of_the_instances_are_ejected() -> None:
    """If most instances fail, the fault lies elsewhere: at most half, the last to fail, are
    ejected."""
    world = World(*(instance(name) for name in "abcde"))
    for name in "abcde":
        others = set("abcde") - {name}
        for _ in range(5):
            world.picker.pick(others).end(is_error=True)
        world.at += 1
        if name == "b":
            assert set(world.shares(200)) == set("cde")
    alone = World(instance("a"))
    alone.fail("a", 9)
    assert alone.shares(5) == {"a": 1.0}


def test_no_instance_explains_why_each_is_unavailable() -> None:
    """The error lists the registered instances, and why each takes no calls."""
    world = World()
    with pytest.raises(NoInstance, match="no instance of service 'web' is registered"):
        world.picker.pick()
    world = World(
        instance("a", status="maintenance", status_reason="new disk"),
        instance("b", weight=0),
        instance("c", address=""),
        instance("d"),
    )
    with pytest.raises(NoInstance) as caught:
        world.picker.pick(["d"])
    assert str(caught.value) == (
        "no instance of service 'web' takes calls: a at 10.0.0.5:80 is maintenance (new disk); "
        "b at 10.0.0.5:80 has weight 0; c has registered no address; "
        "d at 10.0.0.5:80 is to be avoided"
    )
    many = World(*(instance(f"{number:02}", status="draining") for number in range(30)))
    with pytest.raises(NoInstance, match="20 more"):
        many.picker.pick()


def test_hosts_are_listed_for_drivers() -> None:
    """Available instances are listed as host and port, the local zone first."""
    world = World(
        instance("a", zone="us"),
        instance("b", zone="eu", address="::1"),
        instance("c", status="critical"),
        zone="eu",
    )
    assert world.picker.hosts() == ["[::1]:80", "10.0.0.5:80"]
