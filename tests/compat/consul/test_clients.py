"""Consul's client libraries and command line work with the agent as they do with Consul."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.compat.consul.servers import NODE, installed, run
from tests.support.waiting import block_until

PROGRAMS = Path(__file__).parents[1] / "clients"

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(180)]


def command_line(address: str, *words: str, status: int = 0) -> str:
    """Run Consul's command line against an address."""
    program = installed("consul", "bin/consul")
    return run(program, *words, env={"CONSUL_HTTP_ADDR": address}, status=status)


def test_py_consul(address: str) -> None:
    """TTL checks, maintenance, blocking queries and keys work through py-consul."""
    python = installed("consul-python", "bin/python")
    run(python, PROGRAMS / "with_py_consul.py", address.partition(":")[2])


def test_npm_consul(address: str) -> None:
    """A watch of npm's `consul` follows an HTTP check through failure and recovery."""
    modules = {"NODE_PATH": str(installed("consul-node", "node_modules"))}
    port = address.partition(":")[2]
    run("node", PROGRAMS / "with_npm_consul.cjs", port, env=modules)


def test_the_command_line_manages_services(address: str) -> None:
    """`consul services`, `catalog`, `maint` and `watch` see the same instance."""

    def consul(words: str) -> str:
        return command_line(address, *words.split())

    def passing() -> list[str]:
        entries = json.loads(consul("watch -type=service -service=orders -passingonly=true"))
        return [entry["Service"]["ID"] for entry in entries]

    consul("services register -name=orders -id=orders-1 -port=8080 -tag=blue -meta=team=shop")
    block_until("the instance", lambda: passing() == ["orders-1"])
    assert ["orders", "blue"] in map(str.split, consul("catalog services -tags").splitlines())
    assert NODE in consul("catalog nodes -service=orders")
    assert consul("catalog datacenters") == "dc1\n"

    consul("maint -enable -service=orders-1 -reason=upgrade")
    assert "upgrade" in consul("maint")
    block_until("maintenance", lambda: passing() == [])
    consul("maint -disable -service=orders-1")
    block_until("the end of maintenance", lambda: passing() == ["orders-1"])

    consul("services deregister -id=orders-1")
    block_until("the removal", lambda: "orders" not in consul("catalog services"))


def test_the_command_line_manages_keys(address: str, tmp_path: Path) -> None:
    """`consul kv` writes, compares, lists, exports, imports and deletes."""

    def kv(words: str, status: int = 0) -> str:
        return command_line(address, "kv", *words.split(), status=status)

    kv("put shop/limit 1")
    kv("put shop/eu/vat 19")
    assert kv("get shop/limit") == "1\n"
    assert kv("get -keys shop/") == "shop/eu/\nshop/limit\n"
    details = dict(line.split(maxsplit=1) for line in kv("get -detailed shop/limit").splitlines())
    kv(f"put -cas -modify-index={details['ModifyIndex']} shop/limit 2")
    kv(f"put -cas -modify-index={details['ModifyIndex']} shop/limit 3", status=1)

    exported = tmp_path / "keys.json"
    exported.write_text(kv("export shop/"))
    kv("delete -recurse shop/")
    assert "No key exists" in kv("get shop/limit", status=1)
    command_line(address, "kv", "import", f"@{exported}")
    assert kv("get -recurse shop/") == "shop/eu/vat:19\nshop/limit:2\n"


def test_the_command_line_shows_why_a_lock_is_refused(agent: str) -> None:
    """`consul lock` needs sessions, so it fails with the reason and never runs its command."""
    printed = command_line(agent, "lock", "shop/lock", "echo the-command-ran", status=1)
    assert "session" in printed.lower()
    assert "the-command-ran" not in printed
