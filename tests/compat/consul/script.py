"""The requests that are sent both to the agent and to a real Consul, in order."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from tests.compat.consul.servers import NODE


@dataclass(frozen=True)
class Step:
    """One request.

    Attributes:
        request: The method and the target below `/v1/`. `{index}` stands for the `X-Consul-Index`
            of the server's last answer that had one.
        body: Bytes, or a value to send as JSON.
        label: What the manual calls a difference in this answer's status; by default the request.
        headers: Further request headers.
        during: A request that is sent while this one blocks.
    """

    request: str
    body: Any = None
    label: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)
    during: Step | None = None


def register(label: str = "", **fields: Any) -> Step:
    """Return a registration."""
    return Step("PUT agent/service/register", fields, label)


def steps(*requests: str, label: str = "") -> list[Step]:
    """Return requests without bodies."""
    return [Step(request, label=label) for request in requests]


def refused(label: str, **fields: Any) -> list[Step]:
    """Return a doubtful registration, and remove it again from a server that accepts it."""
    fields = {"ID": "doubtful", "Name": "doubtful", **fields}
    return [register(label, **fields), Step("PUT agent/service/deregister/doubtful")]


TTL = {"TTL": "10m"}
ORDERS: dict[str, Any] = {
    "ID": "orders-1",
    "Name": "orders",
    "Address": "127.0.0.2",
    "Port": 8080,
    "Tags": ["blue", "v1"],
    "Meta": {"team": "shop"},
    "Weights": {"Passing": 5, "Warning": 1},
    "Check": TTL,
}
VIEWS = steps(
    "GET agent/services",
    "GET agent/checks",
    "GET catalog/services",
    "GET catalog/service/orders",
    "GET health/service/orders",
    "GET health/service/orders?passing",
    "GET health/checks/orders",
    "GET health/state/any",
    "GET health/state/critical",
    "GET health/state/warning",
)

EMPTY = [
    *steps("GET agent/self", "GET status/leader", "GET status/peers", "GET catalog/datacenters"),
    *VIEWS,
]

REGISTRATION = [
    register(**ORDERS),
    *VIEWS,
    Step("PUT agent/check/pass/service:orders-1?note=fine"),
    *VIEWS,
    register(**ORDERS),
    *VIEWS,
    Step("PUT agent/check/warn/service:orders-1"),
    *VIEWS,
    Step("PUT agent/check/fail/service%3Aorders-1?note=broken"),
    *VIEWS,
    Step("PUT agent/check/update/service:orders-1", {"Status": "passing", "Output": "repaired"}),
    *VIEWS,
    Step("PUT agent/service/maintenance/orders-1?enable=true&reason=upgrade"),
    *VIEWS,
    register(**ORDERS),
    *VIEWS,
    Step("PUT agent/service/maintenance/orders-1?enable=false"),
    *VIEWS,
    register(name="orders", id="orders-2", PORT=8081, tags=["green"], check=None, checks=[TTL]),
    register(Name="orders", ID="orders-3", Checks=[TTL, {"ttl": "1h", "status": "passing"}]),
    register(Name="orders", ID="orders/4", Check={**TTL, "CheckID": "own", "Name": "Own"}),
    register(Name="orders", Tags=None, Meta=None, Check={}, EnableTagOverride=False),
    register(Name="Billing", Port=9000, Check={**TTL, "Notes": "A note.", "Status": "warning"}),
    *VIEWS,
    *steps("PUT agent/check/pass/own", "PUT agent/check/pass/service:orders-3:1"),
    register(Name="orders", ID="orders-2", Port=8082, Tags=["red"], Check=TTL),
    *VIEWS,
    Step("PUT agent/check/register", {"Name": "queue", "ServiceID": "orders-2", **TTL}),
    *VIEWS,
    Step("PUT agent/check/deregister/queue"),
    register(Name="orders", ID="orders-2", Tags=["red"], Checks=[TTL, TTL]),
    *VIEWS,
    Step(
        "PUT agent/service/register?replace-existing-checks=true",
        {"Name": "orders", "ID": "orders-2", "Tags": ["red"], "Check": TTL},
    ),
    *VIEWS,
]

QUERIES = steps(
    "GET agent/service/orders-1",
    "GET agent/service/orders%2F4",
    "GET agent/service/unknown",
    "GET catalog/nodes",
    f"GET catalog/node/{NODE}",
    "GET catalog/node/unknown",
    "GET catalog/service/unknown",
    "GET catalog/service/ORDERS",
    "GET catalog/service/orders?tag=blue",
    "GET health/service/billing",
    "GET health/service/unknown",
    "GET health/service/orders?passing=1",
    "GET health/service/orders?passing=true",
    "GET health/service/orders?passing=false",
    "GET health/service/orders?tag=blue&tag=v1",
    "GET health/service/orders?tag=blue&tag=red",
    "GET health/service/orders?tag=BLUE",
    "GET health/service/orders?tag=",
    "GET health/service/orders?tag=!blue",
    "GET health/service/orders?stale=",
    "GET health/service/orders?consistent",
    "GET health/service/orders?dc=dc1",
    "GET health/service/orders?pretty",
    "GET health/checks/unknown",
    "GET health/state/passing",
    f"GET health/node/{NODE}",
)

BLOCKING = [
    Step("GET health/service/orders"),
    *steps(
        "GET health/service/orders?index={index}&wait=50ms",
        "GET health/service/orders?index=0&wait=10m",
        "GET health/service/orders?index=1&wait=10m",
        "GET health/service/orders?index=4503599627370496&wait=50ms",
    ),
    Step(
        "GET health/service/orders?index={index}&wait=120000ms",
        during=Step("PUT agent/check/fail/service:orders-1"),
    ),
    Step(
        "GET health/service/orders?index={index}",
        during=Step("PUT agent/service/deregister/orders-3"),
    ),
    Step("GET health/service/late"),
    Step("GET health/service/late?index={index}&wait=1m30s", during=register(Name="late")),
    Step("GET catalog/services"),
    Step("GET catalog/services?index={index}", during=Step("PUT agent/service/deregister/late")),
    Step("GET health/state/any"),
    Step(
        "GET health/state/any?index={index}",
        during=Step("PUT agent/check/pass/service:orders-1"),
    ),
]

KEYS = [
    *steps("GET kv/shop/limit", "GET kv/shop?recurse", "GET kv/shop?keys", "GET kv/?keys"),
    Step("PUT kv/shop/limit?cas=0", b"1"),
    Step("PUT kv/shop/limit?cas=0", b"2"),
    Step("GET kv/shop/limit"),
    Step("PUT kv/shop/limit?cas={index}", b"3"),
    Step("PUT kv/shop/limit?cas={index}", b"4"),
    Step("PUT kv/shop/absent?cas=7", b"4"),
    Step("PUT kv/shop/empty?flags=0", b""),
    Step("PUT kv/shop/eu/", b""),
    Step("PUT kv/shop/eu/binary", b"\xff\x00"),
    Step("PUT kv/shop/caf%C3%A9%20au%2Flait", b"5"),
    Step("PUT kv/shopping", b"6"),
    *steps(
        "GET kv/shop/limit?raw",
        "GET kv/shop/limit?stale",
        "GET kv/shop/limit?consistent",
        "GET kv/shop/LIMIT",
        "GET kv/shop/empty",
        "GET kv/shop/empty?raw",
        "GET kv/shop/eu/binary?raw",
        "GET kv/shop",
        "GET kv/shop?recurse",
        "GET kv/shop/?recurse=true",
        "GET kv/?recurse",
        "GET kv/shop?keys",
        "GET kv/shop/?keys&separator=/",
        "GET kv/?keys&separator=/",
        "GET kv/shop/limit",
        "GET kv/shop/limit?index={index}&wait=50ms",
    ),
    Step("GET kv/shop/limit?index={index}", during=Step("PUT kv/shop/limit", b"7")),
    Step("GET kv/shop/?recurse&index={index}", during=Step("DELETE kv/shop/empty")),
    Step("GET kv/shop/late"),
    Step("GET kv/shop/late?index={index}", during=Step("PUT kv/shop/late", b"8")),
    Step("GET kv/shop/late?index={index}", during=Step("DELETE kv/shop/late")),
    *steps(
        "DELETE kv/shop/limit?cas=1",
        "DELETE kv/shop/limit?cas=0",
        "GET kv/shop/limit",
        "DELETE kv/shop/limit?cas={index}",
        "DELETE kv/shop/absent",
        "DELETE kv/shop/absent?cas=7",
        "DELETE kv/shop/?recurse",
        "GET kv/?recurse",
    ),
]

ERRORS = [
    *steps(
        "GET unknown",
        "GET agent/service/register",
        "POST catalog/services",
        "GET agent/check/pass/service:orders-1",
        "GET health/service/",
        "GET catalog/service/",
        "GET health/state/unknown",
        "GET health/service/orders?passing=maybe",
        "GET health/service/orders?index=x",
        "GET health/service/orders?index=1&wait=5",
        "GET health/service/orders?stale&consistent",
        "GET health/service/orders?dc=other",
        "GET health/service/orders?misspelt=1",
        "PUT agent/check/pass/unknown",
        "PUT agent/check/deregister/unknown",
        "PUT agent/service/maintenance/unknown?enable=true",
        "PUT agent/service/maintenance/orders-1",
        "PUT agent/service/maintenance/orders-1?enable=maybe",
        "GET kv/",
        "PUT kv/",
        "GET kv/%FF",
        "DELETE kv/",
        "PUT kv/shop/limit?cas=x",
        "DELETE kv/shop?recurse&cas=1",
    ),
    Step("PUT agent/service/deregister/unknown"),
    Step("PUT agent/check/update/service:orders-1", {"Status": "fine"}),
    Step("PUT agent/service/register", b"{", "malformed JSON"),
    Step("PUT agent/service/register", b"", "an empty registration"),
    Step("PUT kv/large", b"x" * (512 * 1024 + 1), "a value above 512 KiB"),
    Step("PUT kv/large", b"x" * (512 * 1024), "a value of 512 KiB"),
    Step("PUT agent/reload"),
    Step("DELETE kv/large"),
    register("a registration without a name", Port=80),
    *refused("a port as text", Port="80"),
    *refused("a port above 65535", Port=70000),
    *refused("a misspelt field", Prot=80),
    *refused("the address 0.0.0.0", Address="0.0.0.0"),
    *refused("a weight of 0", Weights={"Passing": 0, "Warning": 0}),
    *refused("a tag that starts with !", Tags=["!blue"]),
    *refused("a tag longer than 256 bytes", Tags=["x" * 257]),
    *refused("an empty tag", Tags=[""]),
    *refused("more than 64 tags", Tags=[f"tag-{number}" for number in range(65)]),
    *refused("64 Meta entries", Meta={f"key-{number}": "" for number in range(64)}),
    *refused("a Meta key with a dot", Meta={"shop.team": "a"}),
    *refused("a Meta key of 128 characters", Meta={"k" * 128: "v" * 512}),
    *refused("a Meta key above 128 bytes", Meta={"k" * 129: ""}),
    *refused("a Meta value above 512 bytes", Meta={"k": "v" * 513}),
    *refused("a Meta key that starts with consul-", Meta={"consul-a": ""}),
    *refused("65 Meta entries", Meta={f"key-{number}": "" for number in range(65)}),
    *refused("the highest weights", Weights={"Passing": 65535, "Warning": 65535}),
    *refused("a weight above 65535", Weights={"Passing": 65536, "Warning": 1}),
    *refused("a negative weight", Weights={"Passing": 1, "Warning": -1}),
    *refused("a large OutputMaxSize", Check={**TTL, "OutputMaxSize": 1 << 20}),
    *refused("a negative OutputMaxSize", Check={**TTL, "OutputMaxSize": -1}),
    *refused("a TTL with an interval", Check={**TTL, "Interval": "1s", "TCP": "127.0.0.1:{port}"}),
    *refused("a TTL with thresholds", Check={**TTL, "FailuresBeforeCritical": 3}),
    *refused("a ServiceID in a check", Check={**TTL, "ServiceID": "doubtful"}),
    *refused("a hyphen in GRPC", Check={"GRPC": "127.0.0.1:{port}/a-b", "Interval": "1h"}),
    *refused("Fabio's check", Check={"HTTP": "http://[127.0.0.1]:{port}/", "Interval": "1h"}),
    *refused(
        "a TCP check with a method",
        Check={"TCP": "127.0.0.1:{port}", "Interval": "1h", "Method": "HEAD"},
    ),
    *refused("a malformed TTL", Check={"TTL": "soon"}),
    *refused("an unknown status", Check={**TTL, "Status": "fine"}),
    *refused("a check without an interval", Check={"TCP": "127.0.0.1:{port}"}),
    Step(
        "GET catalog/datacenters", label="a non-local Host header", headers={"Host": "shop.example"}
    ),
    Step(
        "GET catalog/datacenters",
        label="a non-local Origin header",
        headers={"Origin": "http://shop.example"},
    ),
]

UNSUPPORTED = [
    Step("PUT session/create", {}),
    Step("PUT txn", [{"KV": {"Verb": "get-tree", "Key": "shopping"}}]),
    Step("PUT kv/flagged?flags=1", b"1"),
    Step("PUT catalog/register", {"Node": "outside", "Address": "127.0.0.3"}),
    Step("PUT agent/check/register", {"Name": "disk", **TTL}, "a node check"),
    Step("GET catalog/datacenters", label="X-Consul-Token", headers={"X-Consul-Token": "a-token"}),
    *steps(
        "PUT kv/lock?acquire=unknown",
        "GET health/service/unknown?filter=Service.Port==1",
        "GET health/service/unknown?near=_agent",
        "GET health/service/unknown?node-meta=rack:1",
        "GET health/service/unknown?cached",
        "GET health/connect/orders",
        "GET acl/tokens",
        "GET query",
        "GET event/list",
        "GET agent/members",
        "PUT agent/maintenance?enable=false",
    ),
    *refused("a script check", Check={"Args": ["true"], "Interval": "1h"}),
    *refused("Connect", Connect={"Native": True}),
    *refused("EnableTagOverride", EnableTagOverride=True),
]

# Consul adds no tagged addresses of its own to a service without an address.
GO_CLIENTS = [
    Step(
        "PUT agent/service/register?wait=5000ms",
        {"Name": "kratos", "TaggedAddresses": {"grpc": {"Address": "grpc://host:1", "Port": 1}}},
    ),
    *steps(
        "GET agent/service/kratos?wait=5000ms",
        "GET health/service/kratos?near=_agent&passing=1&wait=5000ms",
        "GET catalog/service/kratos?near=_agent",
        "PUT agent/service/deregister/kratos?wait=5000ms",
    ),
]

SCRIPT = [*EMPTY, *REGISTRATION, *QUERIES, *BLOCKING, *KEYS, *ERRORS, *GO_CLIENTS, *UNSUPPORTED]
