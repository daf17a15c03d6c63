"""Passwords and redirects of an etcd discovery service."""

import asyncio
from pathlib import Path
from urllib.parse import quote

import pytest

from coordinator.config import Config, ConfigError
from coordinator.node.bootstrap.discovery import discover
from tests.compat.etcd_v2.client import Keys
from tests.support.member import running
from tests.support.users import PASSWORD, guarded
from tests.support.waiting import PATIENCE_SECONDS, until

pytestmark = pytest.mark.medium
RANGE = {"key": "/_v2/token/", "range_end": "/_v2/token0"}


def settings(url: str) -> Config:
    return Config(name="a", discovery=url, initial_advertise_peer_urls=("http://127.0.0.1:1",))


@pytest.mark.own_authentication
async def test_the_password_of_the_url_is_used_and_not_logged(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    async with guarded(tmp_path, enable_v2=True) as server:
        await server.add_user("a@b", {"key": {"access": "readwrite", **RANGE}})
        async with Keys(server.member.url, auth=("root", PASSWORD)) as keys:
            await keys.write("/token/_config/size", value=1)
        url = f"{server.member.url}/v2/keys/token".replace("//", "//a%40b:{}@")
        refused = asyncio.create_task(discover(settings(url.format("planted"))))
        await until(lambda: any(each.name == "coordinator.discovery" for each in caplog.records))
        refused.cancel()
        async with asyncio.timeout(PATIENCE_SECONDS):
            cluster = await discover(settings(url.format(quote(PASSWORD))))
    assert str(cluster) == "a=http://127.0.0.1:1"
    assert "planted" not in caplog.text


async def test_a_redirect_is_reported_with_its_status(tmp_path: Path) -> None:
    async with running(tmp_path, enable_v2=True) as member:
        with pytest.raises(ConfigError, match="redirect.*301"):
            await discover(settings(f"{member.url}/v2/keys//token"))
