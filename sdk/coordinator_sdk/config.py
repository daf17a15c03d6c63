"""Configuration: typed documents that programs follow, and that change while they run."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final, TypeVar

from . import ops
from ._arguments import check_whole, texts
from ._connection.process import process_facts
from ._document import ConfigVersion, body_of, change_of, documents_of, folder_of, keys_of, one_line
from ._document_type import DocumentType
from ._part import ClientPart
from ._unused import made_here
from .errors import Compacted, Conflict, InvalidRequest, NotFound, PermissionDenied
from .live_config import LiveConfig, unreadable
from .sessions import Opening

if TYPE_CHECKING:
    import os
    from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

    from ._document import DocumentKeys
    from .client import Client
    from .protocol.audit import BlameLine

T = TypeVar("T")

__all__ = ["ConfigVersion", "Configuration", "LiveConfig"]

VERSIONS_MAX: Final = 100
"""How far back documents are looked for: one that a program can read, another one to go back to."""


class Configuration(ClientPart):
    """Documents that programs are configured with; `Client.config`.

    Each is a JSON object in the key ``config/NAMESPACE/NAME``, for every client of etcd to see.
    """

    _client: Callable[[], Client]

    def follow(
        self,
        name: str,
        model: type[T],
        *,
        disk: str | os.PathLike[str] | None = None,
        defaults: bool = False,
        instance: str = "",
        on_change: Callable[[T], object] | None = None,
    ) -> Opening[LiveConfig[T]]:
        """Get a document as a type of the program, now and whenever it changes.

        Example::

            config = await client.config.follow("checkout", Checkout, disk="/var/cache/app")
            config.value.max_items

        While there is no document, the defaults of ``model`` count. One that does not fit it is
        told in the log and in ``error``, and the last one that does stays.

        Args:
            name: Name of the document.
            model: A dataclass, a pydantic model, a `msgspec.Struct`, or ``dict``.
            disk: A folder in which the document is kept as well, for a start while the cluster is
                away. Processes may share it.
            defaults: Whether the defaults of ``model`` also count if the cluster is away and there
                is nothing on disk, or if no document can be read.
            instance: What this instance is called, best the same after a restart: by that it
                belongs to a share of all instances or does not. The name of the host unless given.
            on_change: Called with each newer value: an ordinary function in a thread of its own, an
                asynchronous one in the client's event loop.

        Returns:
            To be awaited, or used in ``async with``.

        Raises:
            NotFound: There is no document, and a field of ``model`` has no default.
            UnreadableConfig: The document does not fit ``model``, and none before it does.
            ConnectFailed: The cluster does not answer, and there is none on disk.
            InvalidRequest: One of the arguments is not acceptable.
        """
        keys, kind = keys_of(self._namespace, name), DocumentType(model, "model")
        own_name = one_line(instance, "instance") or process_facts()[1]
        if on_change is not None and not callable(on_change):
            raise InvalidRequest(
                f"on_change: expected a function, got {on_change!r}", field="on_change"
            )

        def start() -> Awaitable[LiveConfig[T]]:
            live = LiveConfig(self._client(), keys, kind, own_name, disk, self._versions)
            return live._open(on_change, defaults=defaults)

        return made_here(Opening("configuration", start))

    async def put(
        self,
        name: str,
        value: object,
        *,
        share: float = 0,
        instances: Sequence[str] = (),
        reason: str = "",
        if_revision: int | None = None,
    ) -> ConfigVersion:
        """Write a document, for all instances or for some of them first.

        Example::

            await client.config.put("checkout", Checkout(new_flow=True), share=10, reason="try it")

        Args:
            name: Name of the document.
            value: A dataclass, a pydantic model, a `msgspec.Struct`, or a dict.
            share: How many instances get it, in per cent; the others keep what they have until
                `promote` or `rollback`. Unless given, all get it, and a trial ends.
            instances: Names of instances that get it, besides the share or instead of it.
            reason: Why, for `history`.
            if_revision: Only if the document is still that of this revision; 0 if it does not
                exist.

        Returns:
            What is stored now, with its ``revision``.

        Raises:
            Conflict: Somebody else has changed it since ``if_revision``.
            InvalidRequest: The value does not fit its own type, or JSON can't hold it.
            NotFound: There is no document that the other instances could keep.
        """
        kind = DocumentType(dict if isinstance(value, dict) else type(value), "value")
        document, percent, named = kind.write(value), _percent(share), texts(instances, "instances")
        for instance in named:
            one_line(instance, "instances")

        async def written(now: ConfigVersion | None) -> ConfigVersion:
            if not percent and not named:
                return ConfigVersion(name, value=document)
            if now is None and (isinstance(value, dict) or kind.default() is None):
                raise NotFound(f"config {name!r} does not exist: put one for all instances first")
            others = {} if now is None else _readable(now).value
            return ConfigVersion(name, value=others, trial=document, share=percent, instances=named)

        return await self._change(name, written, reason, if_revision)

    async def promote(
        self, name: str, *, reason: str = "", if_revision: int | None = None
    ) -> ConfigVersion:
        """Give all instances the document that is on trial.

        Args:
            name: Name of the document.
            reason: Why, for `history`.
            if_revision: See `put`.

        Raises:
            NotFound: None is.
            Conflict: Somebody else has changed it since ``if_revision``.
        """

        async def promoted(now: ConfigVersion | None) -> ConfigVersion:
            if now is None or now.trial is None:
                raise NotFound(f"config {name!r} has nothing on trial")
            return ConfigVersion(name, value=now.trial, reason=f"promoted from {now.on_trial}")

        return await self._change(name, promoted, reason, if_revision)

    async def rollback(
        self, name: str, *, revision: int = 0, reason: str = "", if_revision: int | None = None
    ) -> ConfigVersion:
        """End a trial; or, where there is none, go back to the document before.

        Args:
            name: Name of the document.
            revision: Go back to the document of this revision, whatever is on trial.
            reason: Why, for `history`.
            if_revision: See `put`.

        Raises:
            NotFound: The history has no other document.
            Compacted: It does not reach back to ``revision``.
            Conflict: Somebody else has changed it since ``if_revision``.
        """

        async def former(now: ConfigVersion | None) -> ConfigVersion:
            if not revision and now is not None and now.trial is not None:
                why = f"ended the trial of {now.on_trial}"
                return ConfigVersion(name, value=_readable(now).value, reason=why)
            if revision:
                version = _readable(await self.get(name, revision=revision))
            else:
                version = await self._before(name, now)
            why = f"went back to revision {version.revision}"
            return ConfigVersion(name, value=version.value, reason=why)

        return await self._change(name, former, reason, if_revision)

    async def delete(self, name: str) -> None:
        """Delete a document; `rollback` brings it back.

        Programs that follow it keep what they have.

        Raises:
            NotFound: There is none.
        """
        start, end = keys_of(self._namespace, name).range
        if not (await self._client().kv.delete(start, range_end=end)).deleted:
            raise _missing(name)

    async def get(self, name: str, *, revision: int = 0) -> ConfigVersion:
        """Read a document as plain JSON values.

        Args:
            name: Name of the document.
            revision: As it was at this revision; 0 for now.

        Raises:
            NotFound: There is none.
        """
        version = await self._read(keys_of(self._namespace, name), revision)
        if version is None:
            raise _missing(name)
        return version

    async def history(self, name: str, *, limit: int = 20) -> list[ConfigVersion]:
        """Read what a document has been, the newest first, and who changed it.

        Args:
            name: Name of the document.
            limit: At most so many versions.

        Returns:
            The versions since it was created, as far as the history reaches back. Who changed it,
            and when, is left out for clients that may not know.
        """
        check_whole(limit, "limit")
        versions = [version async for version in self._versions(name, limit=limit)]
        changes = {line.revision: line for line in await self._blame(name, limit)}
        for version in versions:
            if line := changes.get(version.revision):
                version.user, version.origin = line.actor, line.origin
                version.changed_ms = line.clock_ms
        return versions

    async def list(self, prefix: str = "", *, revision: int = 0) -> list[ConfigVersion]:
        """List the documents whose names begin with a prefix.

        Args:
            prefix: The prefix; empty for all.
            revision: As it was at this revision; 0 for now.
        """
        beginning = folder_of(self._namespace) + one_line(prefix, "prefix")
        result = await self._client().kv.range(prefix=beginning, revision=revision)
        return documents_of(self._namespace, result.kvs)

    # ------------------------------------------------------------- keys and revisions

    async def _read(self, keys: DocumentKeys, revision: int = 0) -> ConfigVersion | None:
        start, end = keys.range
        result = await self._client().kv.range(start, range_end=end, revision=revision)
        return keys.read(result.kvs)

    async def _change(
        self,
        name: str,
        decide: Callable[[ConfigVersion | None], Awaitable[ConfigVersion]],
        reason: str,
        if_revision: int | None,
    ) -> ConfigVersion:
        """Replace a document by what is decided of it, unless somebody else does so meanwhile."""
        keys, why = keys_of(self._namespace, name), one_line(reason, "reason")
        if if_revision is not None:
            check_whole(if_revision, "if_revision")
        start, end = keys.range
        while True:
            result = await self._client().kv.range(start, range_end=end)
            now = keys.read(result.kvs)
            current = 0 if now is None else now.revision
            if if_revision is not None and if_revision != current:
                raise Conflict(
                    f"config {name!r} is of revision {current} by now, not of {if_revision}: "
                    "read it again",
                    revision=current,
                )
            version = await decide(now)
            version.reason = why or version.reason
            written = {record.key: record.mod_revision for record in result.kvs}
            both = keys.document, keys.change
            beside = change_of(version)
            writes: list[ops.Op] = []
            if now is None or now.error or now.value != version.value or not beside:
                writes.append(ops.put(keys.document, body_of(version)))
            if beside:
                writes.append(ops.put(keys.change, beside))
            elif keys.change in written:
                writes.append(ops.delete(keys.change))
            compare = [ops.mod_revision(key) == written.get(key, 0) for key in both]
            done = await self._client().kv.txn(compare, writes)
            if done.succeeded:
                version.revision = done.revision
                return version

    async def _versions(
        self, name: str, revision: int = 0, *, limit: int = VERSIONS_MAX
    ) -> AsyncIterator[ConfigVersion]:
        """Read what a document was at a revision, and before; also if it has been deleted."""
        keys = keys_of(self._namespace, name)
        if not limit:
            return
        try:
            version = await self._read(keys, revision)
            if version is None and not revision:
                lines = await self._blame(name, 1)
                if lines and lines[0].revision > 1:
                    version = await self._read(keys, lines[0].revision - 1)
            while version is not None:
                yield version
                limit -= 1
                version = await self._read(keys, version.revision - 1) if limit else None
        except Compacted:
            return

    async def _before(self, name: str, now: ConfigVersion | None) -> ConfigVersion:
        """Find the newest document that was another one than that of now."""
        async for version in self._versions(name):
            is_other = now is None or now.error or version.value != now.value
            if is_other and not version.error:
                return version
        raise NotFound(f"config {name!r} has no other document in its history")

    async def _blame(self, name: str, limit: int) -> Sequence[BlameLine]:
        """Ask who changed a document, the newest first; nobody for clients that may not know."""
        keys, blame = keys_of(self._namespace, name), self._client().cluster.blame
        both = (blame(key, limit=limit) for key in (keys.document, keys.change))
        try:
            lines = [line for result in await asyncio.gather(*both) for line in result.lines]
        except PermissionDenied:
            return []
        return sorted(lines, key=lambda line: line.revision, reverse=True)


def _missing(name: str) -> NotFound:
    return NotFound(f"config {name!r} does not exist")


def _readable(version: ConfigVersion) -> ConfigVersion:
    if version.error:
        raise unreadable(version, version.error)
    return version


def _percent(share: Any) -> float:
    if isinstance(share, bool) or not isinstance(share, int | float) or not 0 <= share <= 100:
        raise InvalidRequest(f"share: expected per cent, up to 100, got {share!r}", field="share")
    return share
