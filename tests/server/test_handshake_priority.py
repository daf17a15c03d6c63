"""A new TLS connection never waits for the work of visitors."""

import asyncio
import ssl
from pathlib import Path

import pytest

from coordinator.node.clients.untrusted_turns import SLICE_SECONDS_MAX
from tests.api.admission.visitors import bearer
from tests.support.certificates import Authority
from tests.support.raw_clients import Raw
from tests.support.users import guarded


@pytest.mark.medium
async def test_a_trusted_client_connects_while_visitors_wait(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A handshake and a trusted request complete, even if the visitors' next turn never comes."""
    authority = Authority(tmp_path)
    certificate, key = authority.issue("member")
    context = ssl.create_default_context(cafile=authority.file)
    urls = ("http://127.0.0.1:0", "https://127.0.0.1:0")
    async with guarded(
        tmp_path / "data", listen_client_urls=urls, cert_file=certificate, key_file=key
    ) as server:
        turns = server.member.node.untrusted_turns
        is_resting, visitor_served = asyncio.Event(), asyncio.Event()
        monkeypatch.setattr(turns, "_pause", lambda *_: is_resting.set())
        turns.run("visitor", lambda: turns.charge(SLICE_SECONDS_MAX))
        turns.run("visitor", visitor_served.set)
        await is_resting.wait()

        raw = Raw(*await asyncio.open_connection("127.0.0.1", server.member.ports[1], ssl=context))
        try:
            answer = await raw.request("PUT", "/v1/kv/a", b"1", bearer(server.root))
        finally:
            raw.writer.transport.abort()
        assert answer.json["revision"] > 0
        assert not visitor_served.is_set()
