"""The commands that domains share: ``ls``, ``show``, and changes that need only a name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from coordinator.cli import output, tables
from coordinator.cli.command import reads
from coordinator.cli.domains.unknown_names import hinted

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from coordinator.cli.command import Context, Parser, Run
    from coordinator_sdk import Client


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


def change(
    call: Callable[[Client, str], Awaitable[Any]],
    done: str,
    unchanged: str = "",
    fields: Sequence[str] = (),
) -> Run:
    """Build a command that changes one item, such as ``rm``.

    Args:
        call: Makes the change, given the item's name.
        done: The confirmation, with ``{}`` for the name.
        unchanged: The confirmation if the change had no effect; ``done`` by default.
        fields: The fields of the result that JSON shows beside the name; by default, JSON shows
            the result itself.
    """

    async def run(context: Context) -> None:
        [name] = context.arguments(1, 1)
        async with context.client() as client:
            result = await call(client, name)
        line = unchanged if unchanged and not result.changed else done
        value = {"name": name} | {field: getattr(result, field) for field in fields}
        output.answer(context, value if fields else result, line.format(output.clean(name)))

    return run
