"""The ordered set of keys, against Python's own sorting."""

from __future__ import annotations

from random import Random

import pytest

from coordinator.state.keyspace import ordered
from coordinator.state.keyspace.ordered import OrderedKeys


@pytest.mark.parametrize("seed", range(20))
def test_keys_are_those_of_a_sorted_set(seed: int, monkeypatch: pytest.MonkeyPatch):
    """After any inserts and removals, single or in bulk, every range equals that of a sorted
    list."""
    draw = Random(seed)
    monkeypatch.setattr(ordered, "PART_KEYS", draw.choice((1, 2, 5, 20)))
    names = [b"%03d" % number for number in range(draw.choice((3, 30, 200)))]
    present = set(draw.sample(names, len(names) // 2))
    keys = OrderedKeys(sorted(present))
    for _ in range(150):
        first, end = sorted(draw.choices(range(len(names) + 1), k=2))
        some = [name for name in names[first:end] if draw.random() < draw.choice((0.1, 0.9, 1))]
        match draw.randrange(6):
            case 0:
                keys.remove_all([name for name in some if name in present])
                present -= set(some)
            case 1:
                keys.insert_all([name for name in some if name not in present])
                present |= set(some)
            case 2 | 3 if present:
                name = draw.choice(sorted(present))
                keys.remove(name)
                present.remove(name)
            case _:
                name = draw.choice(names)
                keys.insert(name)
                present.add(name)
        _compare(keys, sorted(present), draw)
    absent = next(name for name in [*names, b"x"] if name not in present)
    with pytest.raises(KeyError):
        keys.remove(absent)


def _compare(keys: OrderedKeys, expected: list[bytes], draw: Random) -> None:
    """Ask for everything, and for one range."""
    assert list(keys) == expected
    assert (len(keys), bool(keys)) == (len(expected), bool(expected))
    assert sum(keys._sizes) == len(expected)
    assert all(keys._parts)
    bounds = [b"", b"000", b"1", b"x", *draw.choices(expected or [b""], k=4)]
    lower, upper = draw.choice(bounds), draw.choice([None, *bounds])
    among = [key for key in expected if key >= lower and (upper is None or key < upper)]
    count = draw.choice((1, 2, 7, 1000))
    assert list(keys.keys(lower, upper)) == among
    assert keys.count(lower, upper) == len(among)
    assert keys.first(lower, upper, count) == among[:count]
    assert keys.last(lower, upper, count) == among[-count:]
    behind = [key for key in among if key != lower]
    assert keys.first(lower, upper, count, exclude_lower=True) == behind[:count]


def test_sublists_stay_balanced_under_bulk_inserts():
    """After any bulk inserts, no sublist is too long, and there are no more sublists than the keys
    need."""
    draw = Random(1)
    keys, present = OrderedKeys(), set[int]()
    for _ in range(600):
        first = draw.randrange(100_000)
        numbers = range(first, first + draw.choice((3, 50, 700)))
        together = [b"%06d" % number for number in numbers if number not in present]
        keys.insert_all(together)
        present.update(numbers)
    assert len(keys) == len(present)
    assert max(keys._sizes) < 2 * ordered.PART_KEYS
    assert len(keys._sizes) < 2 * len(present) / ordered.PART_KEYS
