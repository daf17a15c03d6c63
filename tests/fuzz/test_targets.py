"""The fuzz targets, run without atheris on their seeds, on past faults and on seeded mutations."""

import random
import sys
import tracemalloc
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType

import pytest

from tests.fuzz import TARGETS, Parse, load

MUTATIONS = 400
PEAK_BYTES_MAX = 32 << 20
"""No input here is longer than a few kilobytes."""
AWKWARD = (b"\0", b"\xff" * 4, b"\x7f\xff\xff\xff", b"\x80", b"9" * 30, b"\\ud800", b"\xdd\1\0\0\0")

Target = tuple[ModuleType, Parse]


@pytest.fixture(scope="module", params=TARGETS)
def target(request: pytest.FixtureRequest, tmp_path_factory) -> Iterator[Target]:
    """Set up each target once."""
    module = load(request.param)
    with module.target(tmp_path_factory.mktemp(request.param)) as parse:
        yield module, parse


def mutated(data: bytes, chance: random.Random) -> bytes:
    """Replace, insert, delete or repeat bytes in up to three places."""
    for _ in range(chance.randint(1, 3)):
        at = chance.randrange(len(data) + 1)
        new = chance.choice((chance.randbytes(1), chance.choice(AWKWARD), data[at : at + 20], b""))
        data = data[:at] + new + data[at + chance.choice((0, 1, len(new))) :]
    return data


def within_memory(parse: Parse, inputs: dict[str, bytes]) -> list[bool]:
    """Run inputs, and check the memory that each of them takes; return which were accepted."""
    accepted = []
    tracemalloc.start()
    try:
        for name, data in inputs.items():
            try:
                accepted.append(parse(data))
                assert tracemalloc.get_traced_memory()[1] < PEAK_BYTES_MAX
            except Exception as error:
                error.add_note(f"The input was {name}: {data[:500]!r}")
                raise
    finally:
        tracemalloc.stop()
    return accepted


@pytest.mark.medium
def test_seeds_are_accepted(target: Target) -> None:
    """Every seed is valid, so that fuzzing starts behind the parser's first check."""
    module, parse = target
    assert module.SEEDS
    assert [seed for seed in module.SEEDS if not parse(seed)] == []


def test_past_faults_stay_fixed(target: Target) -> None:
    """An input that once broke a parser now gets a result or the parser's own error."""
    module, parse = target
    within_memory(parse, module.FAULTS)


@pytest.mark.medium
def test_mutations_get_a_result_or_the_parsers_own_error(target: Target) -> None:
    """Mutated seeds raise nothing unexpected; some are accepted and some are refused."""
    module, parse = target
    chance = random.Random(1)
    inputs = {
        f"mutation {n}": mutated(chance.choice(module.SEEDS), chance) for n in range(MUTATIONS)
    }
    assert set(within_memory(parse, {"empty": b"", **inputs})) == {True, False}


@pytest.mark.medium
def test_every_target_is_listed_with_modules_that_it_imports() -> None:
    """`make fuzz-parsers` knows every target, and the modules that it instruments exist."""
    files = Path(__file__).parent.glob("*.py")
    assert {path.stem for path in files if "\nSEEDS = " in path.read_text()} == set(TARGETS)
    for name, modules in TARGETS.items():
        load(name)
        assert set(modules) - set(sys.modules) == set()
