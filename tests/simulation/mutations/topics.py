"""Mutations of topics."""

from __future__ import annotations

from typing import Any

from coordinator.domains.topics.plain_publishes import TopicEnd


def write_over_the_last_message(begin: Any) -> Any:
    """Messages that are published at once begin where the topic ends, and not behind it."""

    def mutant(self: TopicEnd, view: Any, namespace: str, topic: str) -> None:
        begin(self, view, namespace, topic)
        self.sequence -= 1

    return mutant
