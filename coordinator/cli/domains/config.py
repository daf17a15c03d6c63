"""The ``config`` commands: versioned configuration documents, with trials on some instances."""

from __future__ import annotations

import argparse
import difflib
import json
from typing import TYPE_CHECKING, Any

import msgspec

from coordinator.cli import output, tables
from coordinator.cli.domains import documents
from coordinator.cli.errors import CommandError, UsageError
from coordinator.cli.values import integer
from coordinator_sdk.errors import NotFound

if TYPE_CHECKING:
    from coordinator.cli.command import CommandSet, Context
    from coordinator_sdk import Client, ConfigVersion

HISTORY_MAX = 100
"""How many versions `diff` searches for a different document."""
_PUT_EPILOG = (
    "The file's extension selects the format: JSON, TOML or YAML. JSON can also be given inline, "
    "as in '{\"max_items\": 80}', or read from standard input."
)


def add(command_set: CommandSet) -> None:
    """Add the commands."""
    group = command_set.group("config", "manage configuration documents that programs watch")
    listing = group.command("ls", ls, "[prefix]", "list the documents", formats=tables.FORMATS)
    listing.set_defaults(reads_past=True)
    getting = group.command("get", get, "<name>", "print a document")
    getting.set_defaults(reads_past=True)
    getting.add_argument(
        "--rev", type=integer, default=0, help="print the document as of this revision"
    )
    getting.add_argument("--trial", action="store_true", help="print the trial version")

    putting = group.command("put", put, "<name> [file]", "write a document")
    putting.epilog = _PUT_EPILOG
    putting.add_argument(
        "--share",
        type=_share,
        metavar="10",
        help="start a trial on this percentage of instances",
    )
    putting.add_argument(
        "--instances",
        type=lambda names: [each for each in names.split(",") if each],
        metavar="NAMES",
        help="start a trial on these instances (comma-separated)",
    )
    putting.add_argument("--model", default="", help="validate against a type: module:Class")
    usage = "<name> [revision | file] [revision]"
    difference = group.command("diff", diff, usage, "show what changed, or what is on trial")
    difference.epilog = (
        "If you specify only a name, this command compares the trial version with the current "
        "document, or shows the last change if there is no trial. If you also specify a revision "
        "or a file, the command compares that version with the current document."
    )
    summary = "show who changed a document, and why"
    versions = group.command("history", history, "<name>", summary, formats=tables.FORMATS)
    versions.add_argument("--limit", type=integer, default=20, help="number of versions to show")
    promoting = group.command("promote", promote, "<name>", "roll the trial out to all instances")
    usage = "<name> [revision]"
    rolling = group.command("rollback", rollback, usage, "end a trial, or undo the last change")
    for parser in (putting, promoting, rolling):
        parser.add_argument("--reason", default="", help="reason to record in the history")
        summary = "write only if the document is still at this revision; 0 if it must not exist"
        parser.add_argument("--if-revision", type=integer, metavar="REV", help=summary)
    group.command("rm", remove, "<name>", "delete a document; rollback can restore it")


def _share(text: str) -> float:
    """Parse a share such as ``10`` or ``10%``."""
    try:
        return float(text.removesuffix("%"))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not a percentage, such as 10 or 10%"
        ) from None


# ---------------------------------------------------------------- reading


async def ls(context: Context) -> None:
    """List the documents."""
    words = context.arguments(0, 1)
    async with context.client() as client:
        versions = await client.config.list(*words, revision=context.revision)
    rows = [
        (version.name, version.revision, version.on_trial, version.error or version.reason)
        for version in versions
    ]
    titles = ("CONFIG", "REVISION", "TRIAL", "REASON")
    tables.show(context, titles, rows, msgspec.to_builtins(versions))


async def get(context: Context) -> None:
    """Print a document."""
    [name] = context.arguments(1, 1)
    revision = context.flags.rev or context.revision
    async with context.client() as client:
        version = await client.config.get(name, revision=revision)
    value = version.trial if context.flags.trial else version.value
    if value is None:
        raise CommandError(f"config {name!r} has no trial version")
    if version.error and not context.is_json:
        raise CommandError(f"config {name!r} {version.error}; read its key with `get`")
    output.answer(context, msgspec.to_builtins(version), _text(value))


async def history(context: Context) -> None:
    """Show who changed a document, and why."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        versions = await client.config.history(name, limit=context.flags.limit)
    if not versions and context.flags.limit:
        raise NotFound(f"config {name!r} does not exist")
    rows = [
        (
            version.revision,
            output.moment(version.changed_ms) if version.changed_ms else "-",
            version.user or "-",
            version.origin or "-",
            version.on_trial or "-",
            version.error or version.reason or "-",
        )
        for version in versions
    ]
    titles = ("REVISION", "TIME", "USER", "FROM", "TRIAL", "REASON")
    tables.show(context, titles, rows, msgspec.to_builtins(versions))


async def diff(context: Context) -> None:
    """Show how two documents differ."""
    name, *others = context.arguments(1, 3)
    async with context.client() as client:
        before, after = await _documents_to_compare(client, name, others)
    (title, old), (new_title, new) = before, after
    names = [each for each in {**old, **new} if _field_text(old, each) != _field_text(new, each)]
    fields = {each: {"from": old.get(each), "to": new.get(each)} for each in names}
    lines = difflib.unified_diff(
        _text(old).split("\n"), _text(new).split("\n"), title, new_title, lineterm=""
    )
    value = {"name": name, "from": title, "to": new_title, "fields": fields}
    output.answer(context, value, *lines)


async def _documents_to_compare(
    client: Client, name: str, others: list[str]
) -> list[tuple[str, dict[str, Any]]]:
    """Return the two documents to compare, each with a title."""
    if len(others) == 2 and not all(map(_is_revision, others)):
        raise UsageError("config diff: when two versions are given, both must be revision numbers")
    if others and not _is_revision(others[0]):
        now = await client.config.get(name)
        return [_titled(now), (others[0], documents.read_document(others[0]))]
    versions = [await client.config.get(name, revision=int(each)) for each in others]
    if len(versions) < 2:
        versions.append(await client.config.get(name))
    if others:
        return [_titled(version) for version in versions]
    [now] = versions
    if now.trial is not None:
        return [_titled(now), (f"on trial with {now.on_trial}", now.trial)]
    for version in await client.config.history(name, limit=HISTORY_MAX):
        if _text(version.value) != _text(now.value) and not version.error:
            return [_titled(version), _titled(now)]
    return [("nothing", {}), _titled(now)]


def _is_revision(word: str) -> bool:
    return word.isascii() and word.isdecimal()


def _titled(version: ConfigVersion) -> tuple[str, dict[str, Any]]:
    return f"revision {version.revision}", version.value


def _field_text(document: dict[str, Any], name: str) -> str:
    """Return a field in a form to compare, because ``==`` confuses 1, 1.0 and True."""
    return json.dumps(document[name], sort_keys=True) if name in document else ""


def _text(value: dict[str, Any]) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False)


# ---------------------------------------------------------------- changing


async def put(context: Context) -> None:
    """Write a document."""
    name, *words = context.arguments(1, 2)
    flags = context.flags
    document = documents.read_document(words[0] if words else "")
    if flags.model:
        documents.check_model(document, flags.model)
    async with context.client() as client:
        version = await client.config.put(
            name,
            document,
            share=flags.share,
            instances=flags.instances,
            reason=flags.reason,
            if_revision=flags.if_revision,
        )
    _confirm(context, version)


async def promote(context: Context) -> None:
    """Roll the document on trial out to all instances."""
    [name] = context.arguments(1, 1)
    flags = context.flags
    async with context.client() as client:
        version = await client.config.promote(
            name, reason=flags.reason, if_revision=flags.if_revision
        )
    _confirm(context, version)


async def rollback(context: Context) -> None:
    """End a trial, or restore an earlier version."""
    name, *revision = context.arguments(1, 2)
    flags = context.flags
    if revision and not _is_revision(revision[0]):
        raise UsageError(f"config rollback: {revision[0]!r} is not a revision")
    async with context.client() as client:
        version = await client.config.rollback(
            name,
            revision=int(revision[0]) if revision else 0,
            reason=flags.reason,
            if_revision=flags.if_revision,
        )
    _confirm(context, version)


async def remove(context: Context) -> None:
    """Delete a document."""
    [name] = context.arguments(1, 1)
    async with context.client() as client:
        await client.config.delete(name)
        output.confirm(context, client, f"config {name} deleted")


def _confirm(context: Context, version: ConfigVersion) -> None:
    who = f"on trial with {version.on_trial}" if version.trial is not None else "for all instances"
    line = f"config {version.name}: revision {version.revision}, {who}"
    output.answer(context, msgspec.to_builtins(version), line)
