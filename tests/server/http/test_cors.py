"""Which pages of other origins may use the HTTP API."""

from __future__ import annotations

import pytest

from coordinator.all_domains import apis
from tests.support.cluster import together
from tests.support.member import running

pytestmark = pytest.mark.medium

APP = "https://app.example"
PREFLIGHT = [("access-control-request-method", "PUT")]


async def test_every_kind_of_answer_is_shared_with_a_named_origin(tmp_path):
    origins = ("HTTPS://App.example:443/",)
    async with running(tmp_path, allowed_origins=origins, domains=apis()) as member:
        listed = await member.request("GET", "/v1/services/web/instances")
        assert listed.headers["vary"] == "Origin"
        for method, path, headers, status in (
            ("OPTIONS", "/v1/kv/a", PREFLIGHT, 204),
            ("GET", "/v1/services/web/instances", [], 200),
            ("GET", "/v1/services/web/instances", [("if-none-match", listed.headers["etag"])], 304),
            ("GET", "/v1/nothing", [], 404),
            ("GET", "/v1/kv?token=secret", [], 400),
            ("GET", "/v1/kv", [("host", "unknown.example")], 403),
        ):
            answer = await member.request(method, path, headers=[("origin", APP), *headers])
            assert (answer.status, answer.headers["vary"]) == (status, "Origin")
            assert answer.headers["access-control-allow-origin"] == APP
            assert "access-control-allow-credentials" not in answer.headers


@pytest.mark.parametrize("origin", ["https://other.example", "null", "*"])
async def test_other_origins_get_nothing_and_are_logged_once(tmp_path, caplog, origin):
    async with running(tmp_path, allowed_origins=(APP, "*", "null")) as member:
        for method in ("GET", "OPTIONS"):
            answer = await member.request(
                method, "/v1/kv", headers=[("origin", origin), *PREFLIGHT]
            )
            assert not [name for name in answer.headers if name.startswith("access-control")]
    advice = "serve the page over HTTP" if origin == "null" else "add it to --allowed-origins"
    assert caplog.text.count(f"{origin!r} was rejected; {advice}") == 1


async def test_only_the_page_of_a_member_may_send_its_certificate(tmp_path):
    """The dashboard needs that after a failover."""
    async with together(tmp_path, allowed_origins=(APP,)) as cluster:
        first, second, _ = cluster.members.values()
        for origin, expected in ((f"http://127.0.0.1:{first.port}", "true"), (APP, None)):
            headers = [("origin", origin), *PREFLIGHT]
            answer = await second.request("OPTIONS", "/v1/auth/logout", headers=headers)
            assert answer.headers["access-control-allow-origin"] == origin
            assert answer.headers.get("access-control-allow-credentials") == expected
