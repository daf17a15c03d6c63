"""The flags of a member of a static cluster, which Coordinator and etcd both accept."""

from __future__ import annotations

from collections.abc import Mapping


def member_flags(
    name: str, client_url: str, peers: Mapping[str, str], *, listen_peer_url: str = ""
) -> list[str]:
    """Return a member's name and addresses. Each value is a separate argument.

    Args:
        name: The member's name.
        client_url: Where it serves clients.
        peers: The advertised peer URL of every member, by name.
        listen_peer_url: Where it listens for peers, if it advertises a proxy.
    """
    return [
        *("--listen-client-urls", client_url),
        *("--advertise-client-urls", client_url),
        *peer_flags(name, peers, listen_peer_url=listen_peer_url),
    ]


def peer_flags(name: str, peers: Mapping[str, str], *, listen_peer_url: str = "") -> list[str]:
    """Return the `member_flags` without those of the client port."""
    return [
        *("--name", name),
        *("--listen-peer-urls", listen_peer_url or peers[name]),
        *("--initial-advertise-peer-urls", peers[name]),
        *("--initial-cluster", ",".join(f"{peer}={url}" for peer, url in peers.items())),
    ]
