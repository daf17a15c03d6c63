"""The operations on quotas: who may use them, and what they show."""

from pathlib import Path
from typing import Any

import pytest

from coordinator.all_domains import apis
from coordinator.compat.etcd_v3.errors import status_of
from coordinator.operations.quotas import PAGE_MAX
from coordinator.state.quotas.accounts import Account
from coordinator.state.quotas.records import QuotaRecord
from coordinator_sdk import Client
from coordinator_sdk.protocol.kv import Put, Txn
from tests.support.member import running
from tests.support.users import KEYS, guarded

pytestmark = pytest.mark.medium

ANY_PORT = ("http://127.0.0.1:0",)


async def test_a_team_sees_its_own_usage_and_sets_no_quota(tmp_path: Path):
    """``quota:read`` shows a namespace and its prefixes; the right to read keys shows theirs."""
    async with guarded(tmp_path, domains=apis(), listen_peer_urls=ANY_PORT) as auth_server:
        for namespace, prefix in (("shop", ""), ("pay", ""), ("shop", "shop/"), ("", "app/")):
            body: Any = {"prefix": prefix, "max_bytes": 1}
            answer = await auth_server.request("PUT", f"/v1/quotas?namespace={namespace}", body)
            assert answer.status == 200, answer.body
        await auth_server.add_user("ana", {"domain": {"action": "quota:read", "namespace": "shop"}})
        await auth_server.add_user("bob", KEYS)
        ana, bob = await auth_server.token("ana"), await auth_server.token("bob")

        async def seen(token: str, query: str = "") -> Any:
            listed = (await auth_server.request("GET", f"/v1/quotas{query}", token=token)).json
            names = [each["namespace"] for each in listed["namespaces"]]
            return names + [each["prefix"] for each in listed["prefixes"]]

        assert await seen(auth_server.root) == ["pay", "shop", "app/", "shop/"]
        assert (
            await seen(auth_server.root, "?namespace=shop") == await seen(ana) == ["shop", "shop/"]
        )
        assert await seen(bob) == ["app/"]
        for method, namespace in (("GET", "pay"), ("GET", "none"), ("DELETE", "shop")):
            answer = await auth_server.request(
                method, f"/v1/quotas?namespace={namespace}", token=ana
            )
            assert answer.status == 403
        assert (
            await auth_server.request("PUT", "/v1/quotas?namespace=shop", {}, token=ana)
        ).status == 403

        puts = [
            await auth_server.request("PUT", f"/v1/kv/app/{key}", b"x", token=bob) for key in "ab"
        ]
        assert [each.status for each in puts] == [200, 507]
        for method, query, body in (
            ("PUT", "", {}),
            ("PUT", "", {"prefix": "x" * 257}),
            ("PUT", "?namespace=shop", {"max_bytes": -1}),
            ("DELETE", "?namespace=shop&prefix=shop/", b""),
        ):
            assert (await auth_server.request(method, f"/v1/quotas{query}", body)).status == 400, (
                body
            )


async def test_the_sdk_reads_all_pages(tmp_path: Path):
    """Each namespace and each prefix is listed once, in order."""
    async with (
        running(tmp_path, listen_peer_urls=ANY_PORT) as member,
        Client(f"http://127.0.0.1:{member.port}") as client,
    ):
        names = [f"{number:04}" for number in range(PAGE_MAX + 5)]
        await member.node.execute(Txn(success=[Put(f"config/{each}/a".encode()) for each in names]))
        await client.quotas.set(prefix="config/")
        listed = await client.quotas.list()
        assert [each.namespace for each in listed.namespaces] == names
        assert [each.objects for each in listed.prefixes] == [len(names)]
        assert (await client.quotas.usage()).bytes == 0


def test_clients_of_etcd_learn_whose_quota_it_is():
    """They do not get etcd's text for a full cluster."""
    account = Account("prefix", "app/")
    account.set_quota(QuotaRecord(1))
    error = account.refusal("bytes")
    status = status_of(error)
    assert (status.code.name, status.message) == ("RESOURCE_EXHAUSTED", error.message)
