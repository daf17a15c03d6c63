"""``with_py_consul.py PORT``: registers, discovers and stores keys with py-consul."""

import sys
from concurrent.futures import ThreadPoolExecutor

import consul


def connect():
    return consul.Consul(host="127.0.0.1", port=int(sys.argv[1]))


def passing(index=None):
    index, entries = connect().health.service("orders", passing=True, index=index, wait="30s")
    return index, [entry["Service"]["ID"] for entry in entries]


def wait_until_passing(expected):
    index, found = passing()
    while found != expected:
        index, found = passing(index)


client = connect()
assert client.agent.self()["Config"]["Datacenter"] == "dc1"
assert client.catalog.datacenters() == ["dc1"]
assert client.status.leader() in client.status.peers()

assert client.agent.service.register(
    "orders",
    service_id="orders-1",
    address="127.0.0.1",
    port=8080,
    tags=["blue"],
    meta={"team": "shop"},
    check=consul.Check.ttl("10m"),
)
assert client.agent.services()["orders-1"]["Meta"] == {"team": "shop"}
assert client.agent.checks()["service:orders-1"]["Status"] == "critical"
assert passing()[1] == []
with ThreadPoolExecutor() as pool:
    waiting = pool.submit(wait_until_passing, ["orders-1"])
    assert client.agent.check.ttl_pass("service:orders-1", notes="fine")
    waiting.result()
assert client.catalog.services()[1]["orders"] == ["blue"]
assert client.catalog.service("orders", tag="blue")[1][0]["ServicePort"] == 8080
assert client.health.service("orders", tag="green")[1] == []
assert client.health.checks("orders")[1][0]["Status"] == "passing"

assert client.agent.service.maintenance("orders-1", "true", "upgrade")
wait_until_passing([])
assert client.agent.service.maintenance("orders-1", "false")
wait_until_passing(["orders-1"])
assert client.agent.check.ttl_warn("service:orders-1")
wait_until_passing([])
assert client.agent.service.deregister("orders-1")
assert client.agent.services() == {}

assert client.kv.get("shop/limit")[1] is None
assert client.kv.put("shop/limit", "1", cas=0)
assert not client.kv.put("shop/limit", "2", cas=0)
index, entry = client.kv.get("shop/limit")
assert entry["Value"] == b"1"
with ThreadPoolExecutor() as pool:
    waiting = pool.submit(connect().kv.get, "shop/limit", index=index, wait="30s")
    assert client.kv.put("shop/limit", b"\xff\x00", cas=entry["ModifyIndex"])
    assert waiting.result()[1]["Value"] == b"\xff\x00"
assert client.kv.put("shop/eu/vat", None)
assert client.kv.get("shop/", keys=True, separator="/")[1] == ["shop/eu/", "shop/limit"]
assert [each["Value"] for each in client.kv.get("shop", recurse=True)[1]] == [None, b"\xff\x00"]
assert client.kv.delete("shop", recurse=True)
assert client.kv.get("shop", recurse=True)[1] is None
