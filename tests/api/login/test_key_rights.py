"""Who may revoke an API key."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.users import KEYS, Guarded, guarded

_ADMIN = {"domain": {"action": "auth:admin"}}


async def _key(made: Guarded, user: str, role: str = "") -> tuple[str, str]:
    body = {"user": user} | ({"role": role} if role else {})
    answer = await made.request("POST", "/v1/api-keys", body)
    assert answer.status == 201, answer.body
    return answer.json["key"], answer.json["secret"]


@pytest.mark.medium
async def test_permissions_for_revoking_an_api_key(tmp_path: Path) -> None:
    """A limited key may revoke itself but no other key of its user; a user administrator may revoke
    all keys except root's."""
    async with guarded(tmp_path) as made:
        await made.add_user("ana", KEYS)
        await made.add_user("eve", _ADMIN)
        limited, secret = await _key(made, "ana", "ana")
        full, _ = await _key(made, "ana")
        roots, _ = await _key(made, "root")
        other, _ = await _key(made, "ana")
        eve = await made.token("eve")
        for key, token, status in (
            (full, secret, 403),
            (roots, secret, 403),
            (roots, eve, 403),
            (other, eve, 200),
            (limited, secret, 200),
            (limited, secret, 401),
            (full, await made.token("ana"), 200),
            (roots, made.root, 200),
        ):
            answer = await made.request("DELETE", f"/v1/api-keys/{key}", token=token)
            assert answer.status == status, (key, status, answer.body)
