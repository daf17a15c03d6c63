"""Instances as DNS records."""

from __future__ import annotations

import json
import shlex
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from coordinator.domains.services import model
from coordinator.domains.services.dns_records import TEXT_BYTES_MAX, Zone, label_of
from coordinator_sdk.protocol.kv import Event, EventType, KeyValue, prefix_end
from coordinator_sdk.protocol.services import Instance

ZONE = Zone("svc.example", "default")
PLACE = "/skydns/example/svc/"


def stored(service: str = "orders", instance: str = "a", **facts: Any) -> KeyValue:
    """Give the record of an instance."""
    value = model.encode_instance(Instance("default", service, instance, 0, **facts))
    return KeyValue(model.instance_key("default", service, instance), 5, 7, 2, 9, value)


def shown(**facts: Any) -> dict[str, Any]:
    """Give the values of the records of an instance, by the end of their keys."""
    records = ZONE.records(stored(**facts))
    assert all((one.create_revision, one.mod_revision, one.lease) == (5, 7, 0) for one in records)
    values = {
        one.key.decode().removeprefix(f"{PLACE}orders/"): json.loads(one.value) for one in records
    }
    assert all(value.pop("ttl") == 5 for value in values.values())
    assert values.pop("a", None) == values.get("a/text")
    assert values.pop(f"{PLACE}_tcp/_orders/a/host", None) == values.get("a/host")
    for tag in facts.get("tags", ()):
        assert values.pop(f"{PLACE}_tag/orders/{tag}/a/host") == values["a/host"]
    return values


def test_an_instance_has_a_host_and_a_text_record() -> None:
    """Address, port and weight are in one record, the instance's metadata in another."""
    found = shown(address="10.0.0.5", port=80, weight=3, version="2.3", tags=["a", "b"])
    assert found == {
        "a/host": {"host": "10.0.0.5", "port": 80, "weight": 3, "targetstrip": 1},
        "a/text": {"text": "instance=a version=2.3 tags=a,b"},
    }


@pytest.mark.parametrize(
    ("address", "port", "host"),
    [
        ("10.0.0.5", 80, "10.0.0.5"),
        ("10.0.0.5:80", 0, "10.0.0.5"),
        ("fd00::5", 80, "fd00::5"),
        ("[fd00::5]:80", 0, "fd00::5"),
        ("db.example", 80, "db.example"),
        ("Orders_1:80", 0, "Orders_1"),
    ],
)
def test_ip_addresses_and_host_names_are_published(address: str, port: int, host: str) -> None:
    """An IP address or a host name is published, also if a port follows it."""
    found = shown(address=address, port=port)["a/host"]
    assert (found["host"], found["port"]) == (host, 80)
    is_name = host[-1].isalpha() or "_" in host
    assert found.get("targetstrip", 0) == (not is_name)


@pytest.mark.parametrize(
    "address",
    [
        "",
        "http://10.0.0.6/x",
        "/run/a.socket",
        "fe80::1%eth0",
        "10.0.0.300",
        "a b",
        "x" * 64,
        "a:99999",
    ],
)
def test_an_address_that_is_not_a_host_is_omitted(address: str) -> None:
    """An instance whose address is a URL, a path or empty has no address in DNS."""
    assert set(shown(address=address, port=0 if ":" in address else 80)) == {"a/text"}


def test_only_instances_that_take_traffic_are_published() -> None:
    """An instance is omitted if its status takes no traffic, its weight is 0, or its service's name
    is invalid in DNS."""
    for status in ("critical", "draining", "maintenance"):
        assert not shown(address="10.0.0.5", status=status)
    assert shown(address="10.0.0.5", status="warning")
    assert not shown(address="10.0.0.5", weight=0)
    for service in ("Orders", "a.b", "a/b", "-a", "x" * 64, "_tcp", "_tag"):
        assert not ZONE.records(stored(service, address="10.0.0.5"))


def test_every_instance_gets_a_unique_dns_label() -> None:
    """An id that is invalid in DNS gets a label that no other instance has."""
    ids = ["host-1:80", "host-1.80", "Host-1:80", "ö", "x" * 200, "a/b", "-"]
    names = [label_of(instance) for instance in ids]
    assert len(set(names)) == len(ids)
    assert all(label_of(name) == name for name in names)
    assert names[0].startswith("host-1-80-")
    assert label_of("orders-1") == "orders-1"


def test_text_records_round_trip_through_shell_quoting() -> None:
    """Parsing by shell rules returns what was registered; what is too long is omitted."""
    metadata = {
        "note": 'two words, "quoted"',
        "path": "C:\\temp",
        "long": "x" * 1000,
        "end": "it's",
    }
    text = shown(metadata=metadata)["a/text"]["text"]
    assert len(text.encode()) <= TEXT_BYTES_MAX
    # What a name server makes of it.
    unescaped = text.replace("\\\\", "\\")
    pairs = dict(pair.split("=", 1) for pair in shlex.split(unescaped))
    del metadata["long"]
    assert pairs == {"instance": "a"} | metadata


def test_a_change_of_status_deletes_the_records() -> None:
    """An instance that stops taking traffic loses its records, whether or not its previous state is
    known."""
    well, ill = stored(address="a", version="1"), stored(address="a", status="critical")
    keys = [f"{PLACE}orders/a{end}".encode() for end in ("", "/host", "/text")]
    keys.append(f"{PLACE}_tcp/_orders/a/host".encode())

    def changes(event: Event) -> list[tuple[int, bytes, bool]]:
        found = ZONE.changes(event)
        assert {one.kv.mod_revision for one in found} <= {7}
        return [(int(one.type), one.kv.key, one.prev_kv is not None) for one in found]

    put, delete = EventType.PUT, EventType.DELETE
    assert changes(Event(put, well, ill)) == [(0, key, False) for key in keys]
    assert changes(Event(put, well, well)) == [(0, key, True) for key in keys]
    assert changes(Event(put, ill, well)) == [(1, key, True) for key in sorted(keys)]
    gone = KeyValue(well.key, 0, 7)
    assert changes(Event(delete, gone, well)) == [(1, key, True) for key in sorted(keys)]
    assert changes(Event(delete, gone, ill)) == []
    assert changes(Event(delete, gone)) == [(1, key, False) for key in sorted(keys)]


IDS = ["a", "a-2", "a/b", "A", "b", "0123456789", "a0"]
ALIASES = [
    f"{branch}{end}"
    for branch in ("_tcp", "_tcp/_orders", "_tcp/_orders/a", "_tag", "_tag/orders/blue")
    for end in ("", "/", "0", "/host")
]
KEYS = sorted(
    f"{PLACE}{name}".encode()
    for name in ("", "o", "orders", "orders/", "orders0", "orders-x/", "x", *ALIASES)
) + [
    f"{PLACE}orders/{label_of(instance)}{end}".encode()
    for instance in IDS
    for end in ("", "/", "0", "/host", "/text")
]


@pytest.mark.medium
@given(start=st.sampled_from(KEYS), end=st.sampled_from([None, b"", *KEYS]))
def test_a_range_lookup_misses_no_instance(start: bytes, end: bytes | None) -> None:
    """The instances scanned for a range include every one that has records in it."""
    end = start + b"\0" if end == b"" else end
    first, last = ZONE.instances_for(start, end)
    for service in ("orders", "orders-x"):
        for instance in IDS:
            one = stored(service, instance, address="10.0.0.5", tags=["blue"])
            if any(start <= kv.key and (end is None or kv.key < end) for kv in ZONE.records(one)):
                assert first <= one.key < last


def test_a_lookup_of_one_instance_reads_no_other() -> None:
    """A query for one of thousands of instances reads no other."""
    place = f"{PLACE}orders/a/".encode()
    first, last = ZONE.instances_for(place, prefix_end(place))
    assert (first, last) == model.instances("default", "orders", "a")


@pytest.mark.parametrize("name", ["_tcp/_orders/", "_tag/orders/blue/"])
def test_a_lookup_by_protocol_or_tag_reads_one_service(name: str) -> None:
    """A query by one of the further names reads no instance of another service."""
    place = f"{PLACE}{name}".encode()
    assert ZONE.instances_for(place, prefix_end(place)) == model.instances("default", "orders")


@pytest.mark.parametrize("name", ["_tcp/_orders", "_tag/orders"])
def test_a_range_across_services_of_a_branch_reads_them_all(name: str) -> None:
    """A lookup of a key that no record can have reads nothing."""
    key = f"{PLACE}{name}".encode()
    assert ZONE.instances_for(key, key + b"\0") == (b"", b"")
    for start in (key, key + b"/"):
        assert ZONE.instances_for(start, prefix_end(key)) == ZONE.instances


def test_a_range_that_ends_beyond_its_first_service_reads_them_all() -> None:
    """It may begin within a service."""
    assert (
        ZONE.instances_for(f"{PLACE}orders/a".encode(), f"{PLACE}stock".encode()) == ZONE.instances
    )
