"""No join and no new pattern takes away what a consumer of the group relies on."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from coordinator.domains.topics.consumers import backlog, deferred, records, reliance
from coordinator.wire import features
from coordinator_sdk.errors import Conflict
from coordinator_sdk.protocol.consumers import ConsumerGroupRewind, GivenBack
from tests.domains.topics.billing import GROUP, NS, Billing

EU = {"region": "eu"}
Request = dict[str, Any]


def join(pattern: str = "orders", **settings: Any) -> Request:
    return {"pattern": pattern, "joins": True, **settings}


def operate(pattern: str = "", **settings: Any) -> Request:
    return {"pattern": pattern, **settings}


REFUSED = {
    "a dropped filter": [join(headers=EU), join()],
    "a dropped filter of another pattern": [join(headers=EU), join("clicks")],
    "a dropped filter after another change": [join(headers=EU), operate(tries=9), join()],
    "another order": [join(ordered_by="account"), join("parcels", ordered_by="parcel")],
    "another order of the same pattern": [join(ordered_by="account"), join(ordered_by="parcel")],
    "no order": [join(ordered_by="account"), join(ordered_by="")],
    "losing beside a holder": [join(), join("clicks", hold=False)],
    "losing later": [join(), join("clicks"), join("clicks", hold=False)],
    "losing beside a work queue": [operate("billing", hold=True), join("clicks", hold=False)],
    "the default beside a loser": [join("clicks", hold=False), join()],
    "the default after losing together": [join(hold=False), join("clicks", hold=False), join()],
    "a shorter timeout": [join(ack_within_ms=9000), join("clicks", ack_within_ms=1000)],
    "a timeout beside none": [join(), join("clicks"), join("clicks", ack_within_ms=60_000)],
    "an earlier start": [join("clicks", start="latest"), join()],
    "a start before a time": [join("clicks", start="time", since_ms=200_000), join()],
    "a time before the latest": [join("clicks", start="latest"), join(start="time", since_ms=1)],
    "an earlier time": [
        join("clicks", start="time", since_ms=200_000),
        join(start="time", since_ms=100_000),
    ],
}
"""Requests for one group, of which format 11 refuses the last."""
ACCEPTED = {
    "other tries and delays": [
        join(tries=3, ack_within_ms=1000),
        join("clicks"),
        join(tries=9, backoff_ms=5, backoff_max_ms=50, ack_within_ms=5000),
        join(tries=3, ack_within_ms=5000),
    ],
    "timeouts of one pattern": [join(), join(ack_within_ms=9000), join(ack_within_ms=1000)],
    "the longest timeout": [join(), join("tasks", ack_within_ms=86_400_000)],
    "a timeout in an operator's group": [operate("orders.>"), join(ack_within_ms=1000)],
    "another start of the same pattern": [join(start="latest"), join()],
    "the same start": [join(start="latest"), join("clicks", start="latest")],
    "a later start": [join(), join("clicks", start="latest"), join("bills")],
    "nearly the same time": [
        join(start="time", since_ms=200_000),
        join("clicks", start="time", since_ms=199_000),
    ],
    "an operator's start": [operate("orders", start="latest"), join(start="latest"), join("bills")],
    "an operator's filter, repeated": [operate("orders", headers=EU), join(headers=EU), join()],
    "an operator's filter": [operate("orders", headers=EU), join(), join("clicks")],
    "an operator's later filter": [join(), operate(headers=EU), join()],
    "a filter that an operator took over": [join(headers=EU), operate(headers=EU), join()],
    "a cleared filter": [join(headers=EU), operate(headers={}), join(), join(headers={})],
    "a first order": [join(), join(ordered_by="account"), join(), join(ordered_by="account")],
    "a changed order": [join(ordered_by="a"), operate(ordered_by="b"), join(ordered_by="b")],
    "losing alone": [join(), join(hold=False), join()],
    "losing together": [join(hold=False), join("clicks", hold=False), join(hold=False)],
    "holding beside a loser": [join("clicks", hold=False), join(hold=True), join("bills")],
    "an operator's losses": [join(), operate(hold=False), join(hold=False), join("clicks")],
}


@pytest.mark.parametrize("requests", REFUSED.values(), ids=REFUSED)
def test_a_join_takes_nothing_away(requests: list[Request]) -> None:
    new, old = Billing(), Billing()
    old.format = features.SAFE_JOINS - 1
    for request in requests[:-1]:
        new.set(**request)
    before = new.group
    with pytest.raises(Conflict):
        new.set(**requests[-1])
    assert new.group == before
    for request in requests:
        old.set(**request)
    assert not old.group.declared


@pytest.mark.parametrize("requests", ACCEPTED.values(), ids=ACCEPTED)
def test_other_joins_get_what_they_declare(requests: list[Request]) -> None:
    shop = Billing()
    for request in requests:
        shop.set(**request)
        for name in request.keys() & records.SETTINGS.keys():
            assert getattr(shop.group, name) == request[name]


def test_a_restart_with_a_shorter_timeout_keeps_that_of_the_other_pattern() -> None:
    shop = Billing()
    for request in (join(ack_within_ms=1000), join("clicks", ack_within_ms=9000)) * 2:
        shop.set(**request)
    shop.set(**join(ack_within_ms=1000))
    assert shop.group.ack_within_ms == 9000


def test_a_rewound_group_accepts_a_pattern_with_any_start() -> None:
    shop = Billing()
    shop.set(**join(start="latest"))
    shop.apply(ConsumerGroupRewind(NS, GROUP, "latest"))
    shop.set(**join("clicks"))
    assert records.patterns_of(shop.group) == ["orders", "clicks"]


@pytest.mark.parametrize("first", [join(hold=False), operate("orders", hold=False)])
def test_a_group_holds_again_unless_an_operator_chose_to_lose(first: Request) -> None:
    shop = Billing()
    for request in (first, join(hold=False), join()):
        shop.set(**request)
    assert shop.group.hold == ("joins" in first)


def unread(shop: Billing, pattern: str) -> None:
    shop.publish("refunds.eu")


def in_flight(shop: Billing, pattern: str) -> Any:
    shop.publish("refunds.eu")
    return shop.take(pattern=pattern)


def delayed(shop: Billing, pattern: str) -> None:
    shop.settle(in_flight(shop, pattern), back=[GivenBack(0, delay_ms=60_000)])


def returned(shop: Billing, pattern: str) -> None:
    shop.settle(in_flight(shop, pattern), back=[GivenBack(0, is_unused=True)])


@pytest.mark.parametrize("hold", [True, False])
@pytest.mark.parametrize("pattern", ["refunds.eu", "refunds.*"])
@pytest.mark.parametrize("leave", [unread, in_flight, delayed, returned])
def test_a_pattern_with_unhandled_messages_is_removed_only_by_choice(
    leave: Callable[[Billing, str], object], pattern: str, hold: bool
) -> None:
    shop = Billing()
    for each in ("orders", pattern):
        shop.set(each, joins=True, hold=hold)
    leave(shop, pattern)
    with pytest.raises(Conflict, match="refunds"):
        shop.set("orders", tries=9)
    assert (records.patterns_of(shop.group), shop.group.tries) == (["orders", pattern], 5)
    shop.set("", tries=9)
    shop.set("orders", discard=True)
    assert (records.patterns_of(shop.group), shop.group.tries) == (["orders"], 9)


@pytest.mark.parametrize("kept", ["refunds.>", "*.eu", "refunds.eu"])
def test_messages_that_the_new_pattern_matches_are_no_obstacle(kept: str) -> None:
    shop = Billing()
    shop.set("refunds.*", joins=True)
    shop.publish("refunds.us")
    shop.drain()
    message = shop.publish("refunds.eu")
    shop.set(kept)
    assert shop.drain() == [message]


def test_a_narrower_wildcard_does_not_hide_the_rest() -> None:
    shop = Billing()
    shop.set("refunds.>")
    shop.publish("refunds.eu.late")
    with pytest.raises(Conflict):
        shop.set("refunds.*")
    shop.format = features.SAFE_JOINS - 1
    shop.set("refunds.*")


def test_a_message_counts_before_it_is_indexed(monkeypatch: pytest.MonkeyPatch) -> None:
    shop = Billing()
    shop.set("refunds.*")
    monkeypatch.setattr(deferred, "WRITES_PER_ENTRY", 0)
    shop.publish("refunds.eu")
    with pytest.raises(Conflict):
        shop.set("orders")


@pytest.mark.parametrize(
    ("module", "bound"), [(reliance, "EXAMINED_MAX"), (backlog, "TOPICS_PER_SURVEY")]
)
def test_a_backlog_beyond_the_examined_topics_is_not_given_up(
    module: object, bound: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, bound, 2)
    shop = Billing()
    for topic in ("a.eu", "b.eu", "c.eu", "d.us"):
        shop.publish(topic)
    shop.set("*.*")
    with pytest.raises(Conflict, match="may have"):
        shop.set("*.eu")
