"""Clients that can't connect, and their errors."""

from __future__ import annotations

from typing import Any

import pytest

from coordinator_sdk import Client, ConnectFailed, RetryPolicy

FAST = RetryPolicy(base=0.001, cap=0.01)


async def refusal(text: str, url: str, **options: Any) -> str:
    """Return a client's connect error once it contains a text; that takes time for one attempt.

    Args:
        text: What the error contains once the server has answered.
        url: Where it is to connect.
        options: Those of the client.
    """
    message = ""
    for patience in (0.3, 3, 30):
        with pytest.raises(ConnectFailed) as caught:
            await Client(url, retry=FAST, connect_timeout=patience, **options).connect()
        if text in (message := str(caught.value)):
            return message
    pytest.fail(f"no {text!r} in {message!r}")
