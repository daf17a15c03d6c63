"""A page that watches keys through etcd's gateway, as its reference shows it."""

from __future__ import annotations

import pytest
from playwright.sync_api import Browser, Error

from coordinator_sdk.testing import ClusterProcess

pytestmark = [pytest.mark.process, pytest.mark.timeout(120)]

WATCH = """([url, subprotocols]) => new Promise((done, fail) => {
  const key = btoa("greeting");
  const results = [];
  const socket = new WebSocket(url.replace("http", "ws") + "/v3/watch", subprotocols);
  socket.onopen = () => socket.send(JSON.stringify({create_request: {key}}));
  socket.onclose = (event) => fail(new Error(`closed with ${event.code}`));
  socket.onmessage = (message) => {
    results.push(JSON.parse(message.data).result);
    if (results.length === 1)
      fetch("/v3/kv/put", {method: "POST", body: JSON.stringify({key, value: btoa("hi")})});
    else
      done([socket.protocol, atob(results[1].events[0].kv.value)]);
  };
})"""


@pytest.mark.medium
@pytest.mark.parametrize("subprotocols", [[], ["Bearer", "token.7"]])
def test_a_page_watches_keys_over_a_websocket(
    browser: Browser, cluster: ClusterProcess, subprotocols: list[str]
) -> None:
    """A page receives changes on a WebSocket, with or without a token; a foreign origin is
    rejected."""
    url = cluster.urls[0]
    page = browser.new_page()
    try:
        page.goto(f"{url}/version")
        watched = page.evaluate(WATCH, [url, subprotocols])
        assert watched == [subprotocols[0] if subprotocols else "", "hi"]
        page.goto("about:blank")
        with pytest.raises(Error, match="closed with 1006"):
            page.evaluate(WATCH, [url, subprotocols])
    finally:
        page.close()
