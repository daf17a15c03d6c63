"""The record of a member, as published through the log."""

from __future__ import annotations

from msgspec import Struct


class Member(Struct, array_like=True):
    """A member.

    Attributes:
        member: Its id.
        name: Its human-readable name.
        client_urls: Where it serves clients.
        data_directory: Id of the data directory that it is bound to; 0 until it has published
            itself.
        format: Newest command format it can read.
        peer_urls: Where the other members reach it.
        promote_when_ready: Whether the leader promotes it to voter once it has caught up.
    """

    member: int
    name: str
    client_urls: list[str]
    data_directory: int
    format: int
    peer_urls: list[str] = []
    promote_when_ready: bool = False

    @property
    def is_started(self) -> bool:
        """Whether it has published itself, which binds it to a data directory."""
        return self.data_directory != 0
