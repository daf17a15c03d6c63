"""What the SDK does when the quota of its namespace is used up."""

from pathlib import Path

import pytest

from coordinator.all_domains import apis
from coordinator.wire.quota_limits import ALLOWANCE_BYTES_MIN
from coordinator_sdk import Client, NoSpace
from coordinator_sdk.protocol.sessions import SessionClose
from tests.support.member import running
from tests.support.waiting import until

pytestmark = pytest.mark.medium


async def test_a_lost_instance_warns_and_returns_once_there_is_room(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    """The process keeps trying to register, and its log says why that fails."""
    async with (
        running(tmp_path, domains=apis(), listen_peer_urls=("http://127.0.0.1:0",)) as member,
        Client(f"http://127.0.0.1:{member.port}", namespace="shop") as client,
    ):
        registration = await client.services.register("api", ttl=1)
        await client.topics.publish("orders", b"x")
        await client.quotas.set(max_bytes=1)
        (instance,) = await client.services.discover("api")
        # Only the allowance for overhead can refuse it.
        counters = member.node.machine.usage.namespaces["shop"]
        for counter in (counters, counters.kinds["instances"]):
            counter.overhead_bytes += ALLOWANCE_BYTES_MIN
        await member.node.execute(SessionClose(instance.session))
        await until(lambda: "cannot register again: namespace 'shop' has used up" in caplog.text)
        await client.quotas.remove()
        await until(lambda: registration.state == "registered")


@pytest.mark.parametrize(("verb", "value"), [("rollback", 1), ("promote", 2)])
async def test_a_trial_ends_at_a_full_quota(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, verb: str, value: int
):
    """The reason is dropped with a warning, but a larger document is still refused."""
    async with (
        running(tmp_path, domains=apis(), listen_peer_urls=("http://127.0.0.1:0",)) as member,
        Client(f"http://127.0.0.1:{member.port}", namespace="shop") as client,
    ):
        await client.config.put("flags", {"a": 1})
        await client.config.put("flags", {"a": 2}, share=10)
        await client.quotas.set(max_bytes=1)
        ended = await getattr(client.config, verb)("flags", reason="long " * 20)
        assert (ended.value, ended.trial, ended.reason) == ({"a": value}, None, "")
        assert await client.config.get("flags") == ended
        assert "the reason for the change could not be saved" in caplog.text
        with pytest.raises(NoSpace):
            await client.config.put("flags", {"a": 1000}, reason="more")
