"""Mutations of replicas on a shared log."""

from __future__ import annotations

from typing import Any

import msgspec

from coordinator.engines.shared.core.appending import AppendBatch, BatchAppender
from coordinator.engines.shared.core.batch import BatchContents, LogPlace
from coordinator.engines.shared.core.outgoing import OnRenewed
from coordinator.engines.shared.core.ports import Appended, LogError, LogFull, LoggedBatch
from coordinator.engines.shared.core.sequencer import SharedSequencer
from coordinator.engines.shared.core.validation import BatchValidator


def take_everything_for_new(note: Any) -> Any:
    """Readers don't notice what lies in the log twice."""

    def mutant(self: BatchValidator, name: str, batch: BatchContents, position: int) -> None:
        note(self, "", batch, position)

    return mutant


def accept_what_comes_too_late(judge: Any) -> Any:
    """A try counts that comes when nobody remembers the first one any more."""

    def mutant(self: BatchValidator, logged: LoggedBatch, batch: BatchContents) -> Any:
        return judge(self, msgspec.structs.replace(logged, seen=logged.position - 1), batch)

    return mutant


def end_what_was_renewed(is_over: Any) -> Any:
    """Whoever finds a lease over may end it, whatever it has missed."""

    def mutant(self: BatchValidator, lease: int, batch: BatchContents) -> bool:
        return True

    return mutant


def remember_nothing(begin: Any) -> Any:
    """Who starts judges by what it reads from then on."""

    def mutant(self: BatchValidator, place: LogPlace) -> None:
        begin(self, place)
        self._remembered = place.position

    return mutant


def write_anew_what_is_in_doubt(answer: Any) -> Any:
    """What got no answer is taken for what was not written."""

    def mutant(self: BatchAppender, request: AppendBatch, response: Appended | LogError) -> Any:
        own = self._sending
        is_silent = isinstance(response, LogError) and not isinstance(response, LogFull)
        if own is not None and own.name == request.name and is_silent:
            self._forget(own)
            self._outgoing.take_back(own)
            return None
        return answer(self, request, response)

    return mutant


def read_what_is_here(ask_read_index: Any) -> Any:
    """Reads are answered without asking how far the log goes."""

    def mutant(self: SharedSequencer) -> bool:
        replica = self._replica
        replica._asked_reads += replica._reads
        replica._reads = []
        replica.readable(self.read_place.index)
        return False

    return mutant


def renew_here_alone(renew: Any) -> Any:
    """Renewals are answered before others know of them."""

    def mutant(self: SharedSequencer, leases: list[int], done: OnRenewed) -> None:
        done([self._clock.renewed(lease) for lease in leases])

    return mutant


def keep_the_place_that_was_read(settle: Any) -> Any:
    """The database says that the log is applied as far as it is read."""

    def mutant(self: SharedSequencer) -> None:
        settle(self)
        self.place = self.read_place

    return mutant


def send_for_ever(give_up: Any) -> Any:
    """A batch is tried again until the log takes it, whatever its callers were told."""

    def mutant(self: BatchAppender, oldest_ms: int) -> None:
        for own in self._own.values():
            self._outgoing.time_out_in_flight(own, oldest_ms)

    return mutant
