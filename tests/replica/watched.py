"""Replicas whose messages a test can inspect and drop."""

from collections.abc import Callable

from coordinator.wire.raft import Message, MessageType
from coordinator_sdk.errors import CoordinatorError
from tests.node.replicas import Replicas

Answers = list[CoordinatorError | None]


class Watched(Replicas):
    """A group whose messages are seen, and may get lost.

    Attributes:
        seen: Everything sent.
        loses: Decides about each message.
    """

    def __init__(self, voters: int = 3) -> None:
        self.seen: list[Message] = []
        self.loses: Callable[[Message], bool] = lambda message: False
        super().__init__(voters)

    def _deliver(self, sender: int, message: Message) -> None:
        self.seen.append(message)
        if not self.loses(message):
            super()._deliver(sender, message)

    def contexts(self, kind: MessageType) -> list[bytes]:
        """Give the contexts of the questions or answers sent, in order."""
        return [message.entries[0].data for message in self.seen if message.type == kind]

    def read(self, member: int, count: int = 1, *, applied: bool = True) -> Answers:
        """Begin reads; gives the list that their answers come to."""
        answers: Answers = []
        for _ in range(count):
            self.by_id[member].read(answers.append, applied=applied)
        return answers
