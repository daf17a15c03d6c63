"""The local copy: one revision at a time, whatever order its watches are fed in; and its file."""

from __future__ import annotations

import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest.mock import AsyncMock, patch

import msgspec
import pytest

from coordinator_sdk.cache import _copy_file
from coordinator_sdk.cache._copy import CopyScope, LocalCopy
from coordinator_sdk.cache._copy_file import CopyFile, StoredCopy, boot_id
from coordinator_sdk.cache._expiry_picker import ExpiryPicker
from coordinator_sdk.cache._service_stream import ServiceStream
from coordinator_sdk.protocol import kv
from coordinator_sdk.protocol.services import Instance, ServiceChange

SCOPE = CopyScope(((b"a/", b"a0"), (b"b/", b"b0")), "default", ("web", "api"))


def encoded(item: msgspec.Struct) -> msgspec.Raw:
    return msgspec.Raw(msgspec.msgpack.encode(item))


def instance(service: str, name: str, revision: int) -> Instance:
    return Instance("default", service, name, 1, revision=revision)


class History:
    """What happened to the ranges and services of the scope, revision by revision."""

    def __init__(self, chance: random.Random, length: int) -> None:
        self.items: list[tuple[int, int, kv.WatchEvents | ServiceChange]] = []
        """Revision, number of the watch, what it brings."""
        self.states: dict[int, object] = {1: ({}, {"web": {}, "api": {}})}
        keys: dict[bytes, int] = {}
        services: dict[str, dict[str, int]] = {"web": {}, "api": {}}
        for revision in range(2, 2 + length):
            part, name, is_gone = (
                chance.randrange(4),
                str(chance.randrange(3)),
                chance.random() < 0.3,
            )
            if part < 2:
                key = b"%c/%s" % (b"ab"[part], name.encode())
                record = kv.KeyValue(key, mod_revision=revision)
                event = kv.Event(kv.EventType.DELETE if is_gone else kv.EventType.PUT, record)
                self.items.append((revision, part, kv.WatchEvents(revision, [event])))
                keys.pop(key, None)
                if not is_gone:
                    keys[key] = revision
            else:
                service = SCOPE.services[part - 2]
                changed = [instance(service, name, revision)]
                change = ServiceChange(revision, *(([], changed) if is_gone else (changed, [])))
                self.items.append((revision, part, change))
                services[service].pop(name, None)
                if not is_gone:
                    services[service][name] = revision
            self.states[revision] = dict(keys), {name: dict(all) for name, all in services.items()}


def state(copy: LocalCopy) -> object:
    return (
        {key: record.mod_revision for key, record in copy.keys.items()},
        {
            service: {name: one.revision for name, one in copy.services.get(service, {}).items()}
            for service in SCOPE.services
        },
    )


@pytest.mark.parametrize("seed", range(20))
def test_the_copy_is_consistent_at_one_revision(seed: int) -> None:
    """However far one watch is ahead of another, the copy shows the state at its revision, and
    never goes back; once all have reported progress, it is at the last one."""
    chance = random.Random(seed)
    history = History(chance, 60)
    copy = LocalCopy()
    copy.replace(1, [], {})
    copy.streams = SCOPE.streams(1)
    waiting = [[item for _, part, item in history.items if part == number] for number in range(4)]
    while any(waiting):
        number = chance.choice([number for number in range(4) if waiting[number]])
        stream = copy.streams[number]
        stream.deliver(encoded(waiting[number].pop(0)))
        if chance.random() < 0.5:  # Nothing else of this watch lies below its next item.
            upto = waiting[number][0].revision - 1 if waiting[number] else 61
            is_service = isinstance(stream, ServiceStream)
            stream.deliver(encoded(ServiceChange(upto) if is_service else kv.WatchProgress(upto)))
        before = copy.revision
        copy.advance()
        assert copy.revision >= before
        assert state(copy) == history.states[copy.revision]
    for stream in copy.streams:
        is_service = isinstance(stream, ServiceStream)
        stream.deliver(encoded(ServiceChange(61) if is_service else kv.WatchProgress(61)))
    assert not copy.advance()
    assert copy.revision == 61
    assert state(copy) == history.states[61]


def test_threads_see_instances_before_or_after_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    """A picker re-reads the instances, without the lock, when the mapping is replaced; one that is
    still being changed would be cached half built."""
    copy = LocalCopy()
    copy.replace(1, [], {"web": [instance("web", "a", 1)]})
    copy.streams = streams = CopyScope((), "default", ("web",)).streams(1)
    gone, came = instance("web", "a", 1), instance("web", "b", 2)
    streams[0].deliver(encoded(ServiceChange(2, [came], [gone])))
    before, take, seen = copy.frozen_instances("web"), streams[0].take, []

    def look_and_take() -> object:
        seen.append(copy.frozen_instances("web"))
        return take()

    monkeypatch.setattr(streams[0], "take", look_and_take)
    copy.advance()
    assert [mapping is before for mapping in seen] == [True]
    assert list(before) == ["a"]
    assert list(copy.frozen_instances("web")) == ["b"]


def test_a_change_leaves_the_other_instances_untouched() -> None:
    """Neither the copy nor the picker of calls by name rebuilds its tables."""
    copy, picker = LocalCopy(), ExpiryPicker("web", AsyncMock(), 600)
    copy.on_instances = lambda changes: picker.update(changes, copy.revision)
    copy.replace(1, [], {"web": [instance("web", str(number), 1) for number in range(100)]})
    copy.streams = CopyScope((), "default", ("web",)).streams(1)
    instances, changed = copy.services["web"], instance("web", "7", 2)
    copy.streams[0].deliver(encoded(ServiceChange(2, [changed], [instance("web", "8", 1)])))
    with patch.object(picker, "_why_excluded", return_value="") as examined:
        copy.advance()
    assert copy.services["web"] is instances
    assert [call.args for call in examined.call_args_list] == [(changed,)]
    assert picker._current() == instances
    assert (instances["7"], len(instances)) == (changed, 99)


def stored(**changes: object) -> StoredCopy:
    whole = StoredCopy(
        7,
        9,
        boot_id(),
        0.0,
        0.0,
        [kv.KeyValue(b"a/1", value=b"x")],
        {"web": [instance("web", "1", 3)]},
    )
    return msgspec.structs.replace(whole, **changes)


def test_a_copy_round_trips_through_its_file(tmp_path: Path) -> None:
    """A copy is read back whole; a copy of other data, or of another cluster, has another file."""
    file = CopyFile(tmp_path / "new" / "folder", SCOPE, ["http://a", "http://b"])
    assert file.read() is None
    file.write(stored())
    found = file.read()
    assert found is not None
    assert found[0] == stored()
    same = CopyFile(tmp_path / "new" / "folder", SCOPE, ["http://b", "http://a"])
    assert same.path == file.path
    for scope, urls in (
        (SCOPE._replace(namespace="x"), ["http://a", "http://b"]),
        (SCOPE, ["http://a"]),
    ):
        assert CopyFile(tmp_path / "new" / "folder", scope, urls).read() is None
    assert [*file.path.parent.iterdir()] == [file.path]


@pytest.mark.parametrize("damage", ["a bit", "its end", "its head", "all of it"])
def test_a_damaged_file_is_rejected_and_replaced(tmp_path: Path, damage: str) -> None:
    """A file with any damage is rejected, and the next copy replaces it."""
    file = CopyFile(tmp_path, SCOPE, [])
    file.write(stored())
    content = file.path.read_bytes()
    file.path.write_bytes(
        {
            "a bit": content[:-3] + bytes([content[-3] ^ 1]) + content[-2:],
            "its end": content[:-1],
            "its head": content[1:],
            "all of it": b"",
        }[damage]
    )
    with pytest.raises(ValueError, match="damaged"):
        file.read()
    file.write(stored())
    assert file.read() is not None


def test_an_intact_file_with_other_content_is_rejected(tmp_path: Path) -> None:
    """A file whose checksum is right, but which holds no copy, raises `ValueError` as well."""
    file = CopyFile(tmp_path, SCOPE, [])
    file.write(msgspec.structs.replace(stored(), revision="text"))
    with pytest.raises(ValueError, match="Expected `int`"):
        file.read()


@pytest.mark.medium
def test_processes_share_a_file(tmp_path: Path) -> None:
    """A reader gets a complete copy while other processes write."""
    files = [CopyFile(tmp_path, SCOPE, []) for _ in range(3)]
    files[0].write(stored())

    def write(file: CopyFile) -> None:
        for revision in range(10, 20):
            file.write(stored(revision=revision))

    with ThreadPoolExecutor() as pool:
        writing = [pool.submit(write, file) for file in files[1:]]
        while not all(future.done() for future in writing):
            assert files[0].read() is not None
        for future in writing:
            future.result()


def test_an_oversized_copy_is_not_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A copy over the limit is rejected, and the previous file stays."""
    file = CopyFile(tmp_path, SCOPE, [])
    file.write(stored())
    monkeypatch.setattr(_copy_file, "COPY_BYTES_MAX", 2 << 20)
    with pytest.raises(ValueError, match="larger than 2 MiB"):
        file.write(stored(keys=[kv.KeyValue(b"a", value=b"x" * (2 << 20))]))
    assert file.read() is not None


def test_the_age_of_a_file_is_never_underestimated() -> None:
    """Age is measured by the boot clock, by the wall clock after a reboot, and is unknown if that
    went backwards."""
    copy = stored(boot="this", confirmed_at=100.0, confirmed_time=5000.0)
    assert copy.age("this", 130.0, 4000.0) == 30
    assert copy.age("other", 3.0, 5060.0) == 60
    assert copy.age("", 130.0, 5060.0) == 60
    assert copy.age("other", 130.0, 4999.0) == float("inf")


def test_old_half_written_files_are_removed(tmp_path: Path) -> None:
    """Half-written files are removed once they are old; fresh ones may be another process's."""
    file = CopyFile(tmp_path, SCOPE, [])
    file.write(stored())
    old, fresh = file.path.with_suffix(".1a2b"), file.path.with_suffix(".3c4d")
    for left in (old, fresh):
        left.write_bytes(b"half")
    os.utime(old, (0, 0))
    file.write(stored())
    assert {*tmp_path.iterdir()} == {file.path, fresh}


def test_retained_instances_stay_until_they_are_listed_again() -> None:
    """A reload keeps them, a registration with the same id or address replaces one for good, and
    the rest can be dropped."""

    def at(name: str, port: int, session: int = 1) -> Instance:
        return Instance("default", "web", name, session, "10.0.0.5", port)

    copy = LocalCopy()
    copy.replace(9, [], {"web": [at("a", 1), at("b", 2), at("c", 3), at("d", 4)]})
    copy.retain()
    copy.replace(1, [], {"web": []})
    assert set(copy.services["web"]) == set("abcd")
    copy.replace(2, [], {"web": [at("a", 5, 2), at("renamed", 2, 2)]})
    assert set(copy.services["web"]) == {"a", "renamed", "c", "d"}
    assert copy.services["web"]["a"].session == 2
    copy.replace(3, [], {"web": [at("c", 3, 2)]})
    assert set(copy.services["web"]) == {"c", "d"}
    copy.drop_retained()
    assert copy.services["web"] == {"c": at("c", 3, 2)}
