"""The v2 routes outside ``/v2/keys``. As in etcd, finding the members needs no permission."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from coordinator.compat.etcd_v2.responses import TEXT, Reply, json_line, refusal

if TYPE_CHECKING:
    from coordinator.node.node import Node
    from coordinator_sdk.protocol.cluster import MemberInfo

_UNSUPPORTED: Final = {
    "auth": "User administration is not supported over v2; use `coordctl user` and `coordctl role`",
    "stats": "Statistics are not supported over v2; use /metrics or `coordctl endpoint status`",
    "members": "Membership changes are not supported over v2; use `coordctl member`",
}


def answer(member: Node, method: str, path: str) -> Reply:
    """Return the response to a request, given its path without a final slash."""
    section, leader = f"{path}/".split("/")[2], member.replica.status.lead
    if method in ("GET", "HEAD"):
        members = sorted(member.members(), key=lambda each: each.member)
        if path == "/v2/machines":
            urls = sorted(url for each in members for url in each.client_urls)
            return Reply(200, ", ".join(urls).encode(), (TEXT,))
        if path == "/v2/members":
            return Reply(200, json_line({"members": list(map(_shown, members))}))
        if path == "/v2/members/leader":
            for each in members:
                if each.member == leader:
                    return Reply(200, json_line(_shown(each)))
            return Reply(503, json_line({"message": "During election"}))
        if path == "/v2/stats/self":  # python-etcd finds the leader here.
            state = "StateLeader" if leader == member.member_id else "StateFollower"
            own = {"name": member.config.name, "id": f"{member.member_id:x}", "state": state}
            return Reply(200, json_line({**own, "leaderInfo": {"leader": f"{leader:x}"}}))
        if section == "members":
            return Reply(404, json_line({"message": "Not found"}))
    if section in _UNSUPPORTED:
        return refusal(403, _UNSUPPORTED[section], f"/v2/{section}")
    return Reply(404, b"404 page not found\n", (TEXT,))


def _shown(info: MemberInfo) -> dict[str, object]:
    return {
        "id": f"{info.member:x}",
        "name": info.name if info.is_started else "",
        "peerURLs": info.peer_urls,
        "clientURLs": info.client_urls,
    }
