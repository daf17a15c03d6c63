"""The cluster page's steps that move a single server's data into the production setup."""

import re
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running
from tests.drill.production.machines import open_site


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.process
@pytest.mark.timeout(1200)
def test_a_single_server_grows_into_a_cluster(tmp_path: Path, repository: Path) -> None:
    page = (repository / "docs/operating/cluster.md").read_text()
    steps = page.partition("## Grow from one server to three")[2].partition("\n## ")[0]
    [install] = re.findall(r"```bash\n(.*?)```", steps, re.DOTALL)
    save, enable_authentication, check = re.findall(r"`((?:coordctl|on_member) .+?)`", steps)

    with open_site(tmp_path) as site:
        with running() as server:
            with Client(server.url, namespace="shop") as client, client.locks.lock("stock") as lock:
                client.kv.put("shop/apples", "12")
                client.topics.publish("orders", "bread")
                old_token = lock.token
            site.shell(f".venv/bin/{save} --endpoints {server.url}")

        site.shell(install)
        site.recipe("backups", "restore")
        site.shell(enable_authentication)
        site.await_voters()
        site.shell(check)
        site.recipe("production", "user")

        with site.client("orders", namespace="shop") as client, client.locks.lock("stock") as lock:
            assert lock.token > old_token
            assert [key.value for key in client.kv.range(prefix="shop/").kvs] == [b"12"]
            assert [message.payload for message in client.topics.last("orders")] == [b"bread"]
