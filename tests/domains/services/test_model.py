"""Filters of discovery, summaries and the changes that a watch sends."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.domains.services import model
from coordinator.domains.services.commands import DOMAIN
from coordinator_sdk.protocol._filters import version_filter
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue
from coordinator_sdk.protocol.services import (
    STATUSES,
    Instance,
    ServiceDeregister,
    ServiceDiscover,
    ServiceList,
    ServiceRegister,
    ServiceSetStatus,
    ServiceWatch,
)
from tests.domains.fake_txn import FakeMachine, whole

NS = "default"
names = st.sampled_from(["a", "b", "c"])
tag_filters = st.sampled_from(["a", "b", "c", "!a", "!b"])


@pytest.mark.medium
@given(
    instances=st.lists(
        st.builds(
            Instance,
            namespace=st.just(NS),
            service=st.just("s"),
            instance=st.text(min_size=1, max_size=5),
            session=st.just(1),
            tags=st.lists(names, max_size=3),
            metadata=st.dictionaries(names, names, max_size=3),
            zone=st.sampled_from(["", "x", "y"]),
            version=st.sampled_from(["", "1.0", "2.1"]),
            status=st.sampled_from(STATUSES),
        ),
        max_size=8,
    ),
    query=st.builds(
        ServiceDiscover,
        namespace=st.just(NS),
        service=st.just("s"),
        tags=st.lists(tag_filters, max_size=3),
        metadata=st.dictionaries(names, names, max_size=2),
        zone=st.sampled_from(["", "x"]),
        version=st.sampled_from(["", "1.0", ">=2"]),
        statuses=st.lists(st.sampled_from([*STATUSES, "*"]), max_size=3),
    ),
)
def test_discovery_returns_exactly_the_matching_instances(instances, query):
    """An instance is found if and only if every filter of the query holds for it."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    by_id = {instance.instance: instance for instance in instances}
    for name, i in by_id.items():
        machine.apply(
            ServiceRegister(
                NS, "s", 1, name, "", 0, i.tags, i.metadata, i.zone, i.version, 1, i.status
            )
        )

    def wanted(i: Instance) -> bool:
        statuses = query.statuses or ["passing", "warning"]
        if "*" not in statuses and i.status not in statuses:
            return False
        for tag in query.tags:
            if tag.startswith("!") == (tag.lstrip("!") in i.tags):
                return False
        if any(i.metadata.get(key) != value for key, value in query.metadata.items()):
            return False
        if query.version and i.version != {"1.0": "1.0", ">=2": "2.1"}[query.version]:
            return False
        return not query.zone or i.zone == query.zone

    expected = sorted(name for name, i in by_id.items() if wanted(i))
    assert [i.instance for i in whole(model.discover(machine, query))] == sorted(
        expected, key=lambda name: model.instance_key(NS, "s", name)
    )


@pytest.mark.parametrize(
    ("tags", "found"),
    [(["a"], ["a", "ab"]), (["a", "b"], ["ab"]), (["a", "!b"], ["a"]), (["a", "c"], [])],
)
def test_discovery_requires_all_tags(tags, found):
    """An instance that matches only some of the tags is left out."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    for name in ("a", "ab", "b"):
        machine.apply(ServiceRegister(NS, "s", 1, name, tags=list(name)))
    instances = whole(model.discover(machine, ServiceDiscover(NS, "s", tags=tags)))
    assert [instance.instance for instance in instances] == found


@pytest.mark.parametrize(
    ("text", "version", "accepted"),
    [
        ("", "anything", True),
        ("1.2", "1.2", True),
        ("1.2", "1.2.0", False),
        ("nightly", "nightly", True),
        ("==1.2", "1.2.0", True),
        ("==1.2", "v1.2", True),
        ("!=1.2", "1.2.0", False),
        ("!=1.2", "1.3", True),
        (">=2,<3", "2.0", True),
        (">=2,<3", "2.99.1", True),
        (">=2,<3", "3.0", False),
        (">=2,<3", "1.9", False),
        (">=2,<3", "", False),
        (">=2", "nightly", False),
        (">2", "2.0.post1", True),
        (">2", "2.0", False),
        (">=2", "2.0rc1", False),
        (">=2.0rc1", "2.0", True),
        (">=2.0a1", "2.0.dev4", False),
        ("<2.0b2", "2.0b1", True),
        ("<=1.10", "1.9", True),
        (" >= 1.0 , < 2 ", "1.5", True),
        ("==1.0", "1.0+build.5", True),
    ],
)
def test_versions_compare_numerically(text, version, accepted):
    """Version filters compare numbers numerically, and order release candidates before releases."""
    assert version_filter(text)(version) is accepted


@pytest.mark.parametrize(
    "text", [">=", ">=x", ">=1,", "=1", "~1,>2", ">=1 2", ">=" + "1." * 20 + "1"]
)
def test_a_malformed_version_filter_is_rejected(text):
    """A comparison without a version, or without a known operator, is an error."""
    with pytest.raises(ValueError, match="not a comparison"):
        version_filter(text)


def test_the_list_counts_instances_by_status():
    """The list names each service once, with its instances by status, in order of names."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    for service, instance in (("b", "1"), ("a", "1"), ("a", "2"), ("ab", "1")):
        machine.apply(ServiceRegister(NS, service, 1, instance))
    machine.apply(ServiceSetStatus(NS, "a", "2", "critical"))
    shown = whole(model.summaries(machine, ServiceList(NS, prefix="a")))
    assert [(s.service, s.instances, s.statuses) for s in shown] == [
        ("a", 2, {"passing": 1, "critical": 1}),
        ("ab", 1, {"passing": 1}),
    ]
    assert [s.service for s in whole(model.summaries(machine, ServiceList(NS, prefix="")))] == [
        "a",
        "ab",
        "b",
    ]


def test_the_list_has_the_tags_of_all_instances():
    """Each service has its own tags, sorted, without repetition and up to a limit."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    many = [f"shard-{number:02}" for number in range(model.SUMMARY_TAGS_MAX + 1)]
    for service, instance, tags in (
        ("a", "1", ["http", "blue"]),
        ("a", "2", ["http", "green"]),
        ("b", "1", ["http", "green"]),
        ("c", "1", []),
        ("d", "1", many[1:]),
        ("d", "2", many[:1]),
    ):
        machine.apply(ServiceRegister(NS, service, 1, instance, tags=tags))
    assert [summary.tags for summary in whole(model.summaries(machine, ServiceList(NS)))] == [
        ["blue", "green", "http"],
        ["green", "http"],
        [],
        many[:-1],
    ]


def test_a_revision_is_shown_as_one_change():
    """What one revision changed and removed is one change; removed ones are shown as they were."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    machine.apply(ServiceRegister(NS, "s", 1, "i1", port=5))
    change = model.change(machine.published, machine.log[machine.published])
    assert [(i.instance, i.port, i.session) for i in change.changed] == [("i1", 5, 1)]
    machine.apply(ServiceDeregister(NS, "s", "i1"))
    change = model.change(machine.published, machine.log[machine.published])
    assert change.changed == []
    assert [(i.instance, i.port) for i in change.removed] == [("i1", 5)]


def test_a_removed_instance_is_named_without_its_last_state():
    """If the last state is unavailable, the names of the removed instances are still reported."""
    gone = KeyValue(model.instance_key(NS, "s", "i1"), mod_revision=9)
    change = model.change(9, [Event(EventType.DELETE, gone)])
    (removed,) = change.removed
    assert (removed.namespace, removed.service, removed.instance) == (NS, "s", "i1")
    assert removed.session == 0


def test_a_snapshot_has_every_status():
    """The first item of a watch holds all instances, whatever their status."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    machine.apply(ServiceRegister(NS, "s", 1, "i1", status="critical"))
    machine.apply(ServiceRegister(NS, "t", 1, "i1"))
    assert len(whole(model.snapshot(machine, ServiceWatch(NS, "")))) == 2
    assert [i.service for i in whole(model.snapshot(machine, ServiceWatch(NS, "s")))] == ["s"]


def test_the_list_is_filtered_by_any_tag_or_address() -> None:
    """A tag that the summary omits counts too, and a selected service keeps all its instances."""
    machine = FakeMachine(DOMAIN)
    machine.open_session(1)
    many = [f"customer-{number}" for number in range(model.SUMMARY_TAGS_MAX)]
    machine.apply(ServiceRegister(NS, "a", 1, "1", tags=many))
    machine.apply(ServiceRegister(NS, "a", 1, "2", tags=["Prod"]))
    machine.apply(ServiceRegister(NS, "a", 1, "3", tags=["west"]))
    machine.apply(ServiceRegister(NS, "b", 1, "1", address="10.0.0.5", port=80))
    expected = {"pROD": [("a", 3)], "west": [("a", 3)], "0.0.5:80": [("b", 1)], "absent": []}
    for text, services in expected.items():
        listed = whole(model.summaries(machine, ServiceList(NS, contains=text)))
        assert [(each.service, each.instances) for each in listed] == services
