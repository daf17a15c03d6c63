"""Is a history linearizable?

A history is a list of operations on registers, each with the moment it was called and the moment
it returned. It is linearizable if every operation can be given one instant in between, at which it
happened at once, such that all of them in that order are what one register would have answered.

Operations whose outcome nobody knows may have happened at any moment after the call, or never.

Registers are checked separately, following Herlihy and Wing, "Linearizability: a correctness
condition for concurrent objects" (1990). Placing a write only when a return demands it is the
just-in-time idea of Lowe, "Testing for linearizability" (2017).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import NamedTuple

PUT, GET, DELETE, SWAP = "put", "get", "delete", "swap"
FOREVER = float("inf")

Value = bytes | None
"""What a register holds; None if it holds nothing."""


@dataclass(frozen=True, slots=True)
class Operation:
    """What one client did.

    Attributes:
        kind: `PUT`, `GET`, `DELETE` or `SWAP` (write ``value`` if ``expected`` is there).
        key: The register.
        called: When, on one clock for all clients.
        returned: When; `FOREVER` if the outcome is not known.
        value: What was written, or read.
        expected: What a swap wants to find.
        succeeded: Whether a swap has written.
        client: The client's name, for reports.
    """

    kind: str
    key: str
    called: float
    returned: float
    value: Value = None
    expected: Value = None
    succeeded: bool = True
    client: int = 0

    @property
    def is_known(self) -> bool:
        """Whether the outcome is known."""
        return self.returned != FOREVER

    @property
    def is_overwrite(self) -> bool:
        """Whether it writes regardless of what the register holds."""
        return self.kind in (PUT, DELETE)

    @property
    def only_reads(self) -> bool:
        """Whether it is a get, or a swap that is known to have failed."""
        return self.kind == GET or (self.kind == SWAP and self.is_known and not self.succeeded)

    def __str__(self) -> str:
        what = {
            PUT: f"put {self.value!r}",
            GET: f"get -> {self.value!r}",
            DELETE: "delete",
            SWAP: f"swap {self.expected!r} for {self.value!r} -> {self.succeeded}",
        }[self.kind]
        if not self.is_known:
            what += " -> ?"
        return f"[{self.called:.6f} {self.returned:.6f}] client {self.client}: {what}"


@dataclass(frozen=True, slots=True)
class Violation:
    """A register whose history is not linearizable.

    Attributes:
        key: The register.
        operations: Operations at the place beyond which no order exists, by the call.
    """

    key: str
    operations: list[Operation] = field(default_factory=list)

    def __str__(self) -> str:
        return "\n  ".join([f"{self.key} is not linearizable around", *map(str, self.operations)])


SHOWN_MAX = 12


def violations(history: Iterable[Operation]) -> list[Violation]:
    """Check every register by itself, which is enough: linearizability is local."""
    registers: dict[str, list[Operation]] = {}
    for operation in history:
        registers.setdefault(operation.key, []).append(operation)
    found = []
    for key, operations in registers.items():
        stuck = check_register(operations)
        if stuck is not None:
            found.append(Violation(key, stuck))
    return found


def check_register(operations: list[Operation]) -> list[Operation] | None:
    """Look for an order; return None if there is one, else the operations where it gets stuck.

    One operation precedes another only if it returned strictly before the other was called.

    The report is ordered by call. It has the first operation to return that no order explains,
    those that returned just before it, and some that were open at that moment.
    """
    bounded, unseen = simplified(operations)
    by_return = sorted(bounded, key=lambda one: (one.returned, one.called))
    stuck = _Sweep(by_return, unseen).first_unexplained()
    if stuck is None:
        return None
    returned = by_return[: stuck + 1][-SHOWN_MAX:]
    still_open = [one for one in by_return[stuck + 1 :] if one.called <= by_return[stuck].returned]
    return sorted(returned + still_open[: SHOWN_MAX // 2], key=lambda one: one.called)


def simplified(operations: list[Operation]) -> tuple[list[Operation], list[Operation]]:
    """Bound what is unknown, and set aside what nobody saw, without changing the verdict.

    Where all values are distinct and nothing is deleted, an unknown write that has been read
    happened before the first such read returned. One whose value nobody read or expected matters
    only as the reason why a swap failed. Without this every unknown write would double the search.

    Returns:
        The operations to order, and the unseen writes.
    """
    kept = [one for one in operations if one.is_known or one.kind != GET]
    written = [one.value for one in kept if one.kind in (PUT, SWAP)]
    if len(written) != len({*written} - {None}) or any(one.kind == DELETE for one in kept):
        return kept, []
    read: dict[Value, float] = {}
    for one in kept:
        if one.kind == GET:
            read[one.value] = min(one.returned, read.get(one.value, FOREVER))
    expected = {one.expected for one in kept if one.kind == SWAP}
    bounded, unseen = [], []
    for one in kept:
        if not one.is_known and one.value in read:
            bounded.append(replace(one, returned=max(one.called, read[one.value]), succeeded=True))
        elif one.is_known or one.value in expected:
            bounded.append(one)
        else:
            unseen.append(one)
    return bounded, unseen


def step(state: Value, operation: Operation) -> tuple[bool, Value]:
    """Apply an operation; return whether its result is possible, and the value after it."""
    if operation.kind == PUT:
        return True, operation.value
    if operation.kind == GET:
        return state == operation.value, state
    if operation.kind == DELETE:
        return True, None
    does_swap = state == operation.expected
    after = operation.value if does_swap else state
    return not operation.is_known or does_swap == operation.succeeded, after


class _Order(NamedTuple):
    """What matters later about one order that explains all returns so far.

    Attributes:
        value: What the register holds at its end.
        placed: The numbers of the open operations that it contains.
        overwritten_at: The moment of its last overwrite.
        unseen_used: How many unseen puts it contains; once called, they are interchangeable.
    """

    value: Value = None
    placed: frozenset[int] = frozenset()
    overwritten_at: float = -FOREVER
    unseen_used: int = 0


class _Sweep:
    """One pass over a register's history, which carries along the orders that are still possible.

    An order consists of *runs*: an overwrite, and the swaps and reads up to the next one. A whole
    run can be inserted just before an overwrite without affecting any other result. So concurrent
    overwrites need not be permuted. A run is left out until one of its operations returns, and is
    then either appended, or inserted before the last overwrite. Reads change nothing, so they are
    placed as soon as they fit.

    The time is linear in the length of the history, but can be exponential in the number of open
    writes. Unknown writes stay open unless `simplified` applies, so write distinct values.

    Args:
        operations: Sorted by return. An operation's *number* is its position here.
        unseen: The unseen writes of `simplified`.
    """

    def __init__(self, operations: list[Operation], unseen: list[Operation]) -> None:
        self._operations = operations
        self._open_reads: set[int] = set()
        self._open_overwrites: set[int] = set()
        self._open_swaps: dict[Value, set[int]] = {}
        """The swaps that may write, by the value that they expect."""
        unseen = sorted(unseen, key=lambda one: one.called)
        self._unseen_puts = [one for one in unseen if one.kind == PUT]
        self._unseen_swaps = {one.expected: one for one in reversed(unseen) if one.kind == SWAP}
        """The earliest one for each expected value."""

    def first_unexplained(self) -> int | None:
        """Return the number of the first operation whose return leaves no order, if any."""
        calls = [(one.called, False, n) for n, one in enumerate(self._operations)]
        returns = [
            (one.returned, True, n) for n, one in enumerate(self._operations) if one.is_known
        ]
        orders = [_Order()]
        for _, is_return, number in sorted(calls + returns):
            orders = self._return(orders, number) if is_return else self._call(orders, number)
            if not orders:
                return number
        return None

    def _open_like(self, one: Operation) -> set[int]:
        if one.only_reads:
            return self._open_reads
        if one.is_overwrite:
            return self._open_overwrites
        return self._open_swaps.setdefault(one.expected, set())

    def _call(self, orders: list[_Order], number: int) -> list[_Order]:
        one = self._operations[number]
        self._open_like(one).add(number)
        if not one.only_reads:
            return orders
        return [
            order._replace(placed=order.placed | {number}) if step(order.value, one)[0] else order
            for order in orders
        ]

    def _return(self, orders: list[_Order], number: int) -> list[_Order]:
        extended: set[_Order] = set()
        for order in orders:
            if number in order.placed:
                extended.add(order)
            else:
                extended.update(self._appended(order, number))
                extended.update(self._inserted(order, number))
                extended.update(self._after_unseen_write(order, number))
        self._open_like(self._operations[number]).remove(number)
        return self._best(order._replace(placed=order.placed - {number}) for order in extended)

    # The ways to place an operation that returns.

    def _appended(self, order: _Order, number: int) -> Iterator[_Order]:
        """Continue the last run up to the operation, or end that run and start another."""
        now = self._operations[number].returned
        for continued in self._with_swaps(order, now, until=number):
            if number in continued.placed:
                yield continued
            else:
                overwritten = continued._replace(overwritten_at=now)
                yield from self._with_run(overwritten, number, until=number)

    def _inserted(self, order: _Order, number: int) -> Iterator[_Order]:
        """Insert a whole run with the operation just before the last overwrite."""
        if self._operations[number].called <= order.overwritten_at:
            for extended in self._with_run(order, number, until=None):
                yield extended._replace(value=order.value)

    def _after_unseen_write(self, order: _Order, number: int) -> Iterator[_Order]:
        """Append an unseen write as the reason why a swap failed."""
        one = self._operations[number]
        if one.kind != SWAP or one.succeeded:
            return
        now, used = one.returned, order.unseen_used
        # Values are distinct if there are unseen writes, so this swap cannot apply a second time.
        swap = self._unseen_swaps.get(order.value)
        if swap is not None and swap.called <= now:
            yield self._with_reads(order._replace(value=swap.value), now)
        if used < len(self._unseen_puts) and (put := self._unseen_puts[used]).called <= now:
            yield self._with_reads(_Order(put.value, order.placed, now, used + 1), now)

    # Extending an order with the open operations that were called up to a moment.

    def _with_run(self, order: _Order, number: int, until: int | None) -> Iterator[_Order]:
        """Yield the order with each new run, at ``overwritten_at``, that contains an operation."""
        one, moment = self._operations[number], order.overwritten_at
        starts = {number} if one.is_overwrite else self._open_overwrites
        for start, value in self._choices(order, starts, moment):
            if step(value, one)[0] or self._open_swaps.get(value):
                started = self._with_write(order, start, value, moment)
                for extended in self._with_swaps(started, moment, until):
                    if number in extended.placed:
                        yield extended

    def _with_swaps(self, order: _Order, moment: float, until: int | None) -> set[_Order]:
        """Return the order as it is and with each chain of swaps, stopping at ``until``."""
        reached, stack = {order}, [order]
        while stack:
            last = stack.pop()
            swaps = self._open_swaps.get(last.value)
            if not swaps or until in last.placed:
                continue
            for swap, value in self._choices(last, swaps, moment):
                extended = self._with_write(last, swap, value, moment)
                if extended not in reached:
                    reached.add(extended)
                    stack.append(extended)
        return reached

    def _choices(self, order: _Order, writes: set[int], moment: float) -> list[tuple[int, Value]]:
        """List the writes that can come next, with the value after each.

        Of writes that are alike in their value and in whether they could be inserted instead, only
        the first to return is worth trying.
        """
        first: dict[tuple[Value, bool], int] = {}
        for number in sorted(writes - order.placed):
            one = self._operations[number]
            if one.called <= moment:
                _, value = step(order.value, one)
                first.setdefault((value, one.called <= order.overwritten_at), number)
        return [(number, value) for (value, _), number in first.items()]

    def _with_write(self, order: _Order, number: int, value: Value, moment: float) -> _Order:
        return self._with_reads(order._replace(value=value, placed=order.placed | {number}), moment)

    def _with_reads(self, order: _Order, moment: float) -> _Order:
        fitting = {
            number
            for number in self._open_reads - order.placed
            if (one := self._operations[number]).called <= moment and step(order.value, one)[0]
        }
        return order._replace(placed=order.placed | fitting) if fitting else order

    # Keeping the orders few.

    def _best(self, orders: Iterable[_Order]) -> list[_Order]:
        """Drop every order that another one can replace."""
        by_value: dict[Value, list[_Order]] = {}
        for order in orders:
            kept = by_value.setdefault(order.value, [])
            if not any(self._can_replace(other, order) for other in kept):
                kept[:] = [other for other in kept if not self._can_replace(order, other)]
                kept.append(order)
        return [order for kept in by_value.values() for order in kept]

    def _can_replace(self, order: _Order, other: _Order) -> bool:
        """Tell whether an order can explain every future that another with its value can.

        It must have used up no further write, and may lack only operations that need never happen
        or that can always be inserted.
        """
        if order.overwritten_at < other.overwritten_at or order.unseen_used > other.unseen_used:
            return False
        if not order.placed - other.placed <= self._open_reads:
            return False
        lacking = (self._operations[number] for number in other.placed - order.placed)
        return all(
            not one.is_known or (one.is_overwrite and one.called <= order.overwritten_at)
            for one in lacking
        )
