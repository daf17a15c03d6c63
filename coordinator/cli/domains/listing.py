"""The ``ls`` and ``show`` of a domain: now or at a past revision, in any format."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.cli import output, tables
from coordinator.cli.command import reads
from coordinator.cli.domains.unknown_names import hinted

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from coordinator.cli.command import Context, Parser, Run


def tabular(parser: Parser) -> None:
    """Mark a command as a listing that supports the table formats."""
    parser.set_defaults(formats=tables.FORMATS)
    reads(parser)


def ls(domain: str, titles: Sequence[str], row: Callable[[Any], Sequence[object]]) -> Run:
    """Build the ``ls`` command of a domain.

    Args:
        domain: The attribute of `Client` for the domain.
        titles: A title for each column.
        row: Returns the cells for one item, such as a lock.
    """

    async def run(context: Context) -> None:
        words = context.arguments(0, 1)
        async with context.client() as client:
            infos = await getattr(client, domain).list(*words, **context.reading)
        tables.show(context, titles, [row(info) for info in infos], infos)

    return run


def show(domain: str, lines: Callable[[Any], Iterable[str]]) -> Run:
    """Build the ``show`` command of a domain.

    Args:
        domain: The attribute of `Client` for the domain.
        lines: Describes one item for people; control characters are escaped afterwards.
    """

    async def run(context: Context) -> None:
        [name] = context.arguments(1, 1)
        async with context.client() as client, hinted(context, client, domain, name):
            info = await getattr(client, domain).get(name, **context.reading)
            output.answer(context, info, *map(output.clean, lines(info)))

    return run
