"""A seeded mix of topics, groups and keys keeps the whole rule, also with a late leader."""

import random

import pytest

from coordinator_sdk.errors import NoSpace
from tests.domains.topics.billing import NS
from tests.domains.topics.quotas.mix import Checker, Mix
from tests.domains.topics.quotas.shop import OBJECTS, QUOTA, QUOTAS, Shop
from tests.support.usage import counters, recount

STEPS = 900


def run(quota, seed):
    rng, shop = random.Random(seed), Shop()
    shop.set_quota(quota)
    shop.is_leader_prompt = False
    in_objects = quota == "objects"
    checker = Checker(NS, OBJECTS if in_objects else QUOTA, in_objects=in_objects)
    mix = Mix(rng, NS, 1, OBJECTS)
    shop.watchers.append(lambda revision, events: mix.violations.extend(checker.check(events)))
    commands, answer, leading = mix.commands(), None, iter(())
    for _ in range(STEPS):
        try:
            answer = shop.apply(commands.send(answer))
        except NoSpace as error:
            answer = error
        # A survey takes a few commands, which change what it is measuring.
        for _ in range(rng.randrange(150)):
            if next(leading, "over") == "over":
                leading = shop.leading() if rng.random() < 0.3 else iter(())
                break
        assert mix.violations == []
    assert mix.refusals.keys() == {"slow", "gone"}
    assert checker.deleted > OBJECTS // 4
    assert counters(shop.state) == recount(shop.state)


@pytest.mark.medium
@pytest.mark.parametrize("quota", QUOTAS)
@pytest.mark.parametrize("seed", range(2))
def test_the_mix_keeps_the_rule(quota, seed):
    run(quota, seed)


@pytest.mark.slow
@pytest.mark.parametrize("quota", QUOTAS)
def test_the_mix_keeps_the_rule_with_more_seeds(quota):
    for seed in range(2, 20):
        run(quota, seed)
