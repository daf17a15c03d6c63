"""Mutations of groups."""

from __future__ import annotations

from typing import Any


def count_every_arrival(has_arrived: Any) -> Any:
    """A member that asks again at a barrier counts twice."""
    return lambda place, generation, number: False


def keep_those_who_have_arrived(begin_generation: Any) -> Any:
    """Who waited with the former members counts for the new ones."""

    def mutant(present: Any) -> None:
        arrived, barrier = present.count.arrived, present.count.barrier
        begin_generation(present)
        present.count.arrived, present.count.barrier = arrived, barrier
        present.save()

    return mutant


def leave_the_token(move: Any) -> Any:
    """A member keeps the token of its former rank."""

    def mutant(present: Any, ticket: str, rank: int) -> None:
        present._assign_rank(ticket, present.place(ticket), rank)

    return mutant
