"""Mocks of both clients know their parts."""

import inspect
from unittest.mock import create_autospec

import pytest

from coordinator_sdk import Client, sync


@pytest.mark.medium
@pytest.mark.parametrize("kind", [Client, sync.Client])
def test_autospec_checks_the_methods_of_parts(kind):
    """Wrong names and arguments fail, and only the asynchronous client is awaited."""
    client = create_autospec(kind, instance=True)
    assert {name for name in dir(kind()) if name[0] != "_"} <= set(dir(client))
    client.locks.lock("report", ttl=5)
    client.locks.lock.assert_called_once_with("report", ttl=5)
    assert not hasattr(client.locks, "missing")
    with pytest.raises(TypeError):
        client.sessions.open(missing=1)
    result = client.kv.get("a")
    assert inspect.iscoroutine(result) == (kind is Client)
    result.close()
