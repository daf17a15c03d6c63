"""What a user with only ``service:register`` can see of a service."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.domains.services.api import API
from coordinator_sdk import Client, Password, PermissionDenied
from tests.support.users import PASSWORD, guarded


@pytest.mark.medium
async def test_a_process_learns_that_it_was_replaced(tmp_path: Path) -> None:
    """It may watch its own instance, but not the service."""
    async with guarded(tmp_path, domains=[API]) as cluster:
        rights = [{"domain": {"action": action}} for action in ("session:open", "service:register")]
        await cluster.add_user("app", *rights)
        url, auth = f"http://127.0.0.1:{cluster.member.port}", Password("app", PASSWORD)
        async with Client(url, auth=auth) as first, Client(url, auth=auth) as second:
            old = await first.services.register("orders", instance="one")
            await second.services.register("orders", instance="one")
            await old.gone.wait()
            assert old.state == "replaced"
            with pytest.raises(PermissionDenied):
                await anext(first.services.watch("orders"))
