"""Configuration that programs follow, against a real member: types, trials, outages, history."""

from __future__ import annotations

import asyncio
import gc
import json
import logging
from collections import OrderedDict, defaultdict
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path
from queue import SimpleQueue
from typing import Annotated, Any, assert_type

import msgspec
import pydantic
import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator_sdk import (
    Client,
    ClientEvent,
    Compacted,
    Conflict,
    ConnectFailed,
    InvalidRequest,
    NotFound,
    RetryPolicy,
    UnreadableConfig,
    cache,
    sync,
)
from coordinator_sdk.config._archive import ARCHIVED_BYTES_MAX, ARCHIVED_MAX
from coordinator_sdk.testing import free_port
from tests.support.member import Running, running
from tests.support.waiting import until

FAST = RetryPolicy(base=0.001, cap=0.01)
anew = pytest.mark.asyncio(loop_scope="module")


class Checkout(pydantic.BaseModel):
    """What a program is configured with."""

    max_items: Annotated[int, pydantic.Field(gt=0)] = 50
    new_flow: bool = False


@dataclass
class Plain:
    max_items: int = 50


class Strict(msgspec.Struct, forbid_unknown_fields=True):
    max_items: int


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member for the tests that leave it running."""
    async with serving(tmp_path_factory.mktemp("member"), free_port()) as made:
        yield made


def serving(folder: Path, port: int) -> Any:
    """Run a member that tells its clients of no other place than its own."""
    urls = (f"http://127.0.0.1:{port}",)
    return running(folder, domains=apis(), listen_client_urls=urls, advertise_client_urls=urls)


def url(member: Running) -> str:
    return f"http://127.0.0.1:{member.port}"


@anew
async def test_a_program_follows_a_document(
    member: Running, caplog: pytest.LogCaptureFixture
) -> None:
    """The value has the program's type: first its defaults, then each written document, which is
    delivered to the iterator and to the callback."""
    caplog.set_level(logging.INFO)
    received: list[Checkout] = []
    received_twice: list[Checkout] = []

    async def note(value: Checkout) -> None:
        received.append(value)

    async def note_too(value: Checkout) -> None:
        received_twice.append(value)

    async with Client(url(member)) as other, Client(url(member)) as client:
        await client.config.follow("first", Checkout, on_change=lambda value: note_too(value))
        async with client.config.follow("first", Checkout, on_change=note) as config:
            assert (config.value, config.revision, config.source) == (Checkout(), 0, "defaults")
            assert_type(config.value, Checkout)
            changes = config.changes()
            assert await anext(changes) == Checkout()
            written = await other.config.put("first", Checkout(max_items=80), reason="a sale")
            await config.reached(written.revision)
            assert config.value.max_items == 80
            assert (config.revision, config.source, config.error) == (
                written.revision,
                "live",
                None,
            )
            assert config.age < 60
            assert f"revision {written.revision}: max_items changed" in caplog.text
            assert await anext(changes) == config.value
            await until(lambda: received == received_twice == [Checkout(max_items=80)])
        with pytest.raises(StopAsyncIteration):
            await anext(changes)
        assert config.value.max_items == 80


@anew
@pytest.mark.parametrize("model", [Checkout, Plain, Strict, dict])
async def test_models_dataclasses_structs_and_dicts_round_trip(
    member: Running, model: type[Any]
) -> None:
    """Pydantic models, dataclasses, structs and plain dicts are written and read."""
    async with Client(url(member)) as client:
        value = model(max_items=7)
        await client.config.put("kinds", value)
        async with client.config.follow("kinds", model) as config:
            assert config.value == value


@anew
async def test_dict_subclasses_are_accepted_as_documents(member: Running) -> None:
    """Files are often read into dicts that keep an order or have defaults."""
    async with Client(url(member)) as client:
        for value in (OrderedDict(a=1), defaultdict(int, a=1)):
            assert (await client.config.put("dicts", value)).value == {"a": 1}


@anew
async def test_paths_and_addresses_are_stored_as_text(member: Running) -> None:
    """Dataclasses may hold paths and addresses as they hold dates; an unsupported type is rejected
    by name."""
    value = Places(Path("/srv/shop"), IPv4Address("10.0.0.9"))
    async with Client(url(member)) as client:
        written = await client.config.put("places", value)
        assert written.value == {"folder": "/srv/shop", "host": "10.0.0.9"}
        async with client.config.follow("places", Places) as config:
            assert config.value == value
            written = await client.config.put("places", {"folder": "/srv", "host": "hunter2"})
            await config.reached(written.revision)
            assert str(config.error).endswith("host: has an invalid value")
        with pytest.raises(
            InvalidRequest, match="model: Unclear cannot be decoded from JSON: Type un"
        ):
            client.config.follow("places", Unclear)


@dataclass
class Places:
    folder: Path
    host: IPv4Address


@dataclass
class Unclear:
    what: Plain | Places


class Weights:
    """Compares element by element, as arrays do."""

    def __init__(self, numbers: list[float]) -> None:
        self.numbers = numbers

    def __eq__(self, other: object) -> Any:
        return Several()

    def __repr__(self) -> str:
        return f"Weights({self.numbers})"


class Several:
    """What a comparison of arrays gives."""

    def __bool__(self) -> bool:
        raise ValueError("the truth value of an array is ambiguous")


class Model(pydantic.BaseModel, arbitrary_types_allowed=True):
    weights: Annotated[
        Weights,
        pydantic.PlainValidator(Weights),
        pydantic.PlainSerializer(lambda weights: weights.numbers),
    ]


@anew
async def test_values_with_array_like_equality_are_supported(member: Running) -> None:
    """Types with arrays in them are written, read, and followed."""
    async with Client(url(member)) as client:
        await client.config.put("arrays", Model(weights=[1.0]))  # type: ignore[arg-type]
        async with client.config.follow("arrays", Model) as config:
            written = await client.config.put("arrays", {"weights": [2.0]})
            await config.reached(written.revision)
            assert config.value.weights.numbers == [2.0]


@anew
async def test_an_inaccessible_copy_folder_is_not_fatal(
    member: Running, caplog: pytest.LogCaptureFixture
) -> None:
    """A program continues without a copy on disk, and the reason is reported."""
    async with Client(url(member)) as client:
        async with client.config.follow("no-disk", Checkout, disk="a" * 300) as config:
            assert config.source == "defaults"
            await until(lambda: "cannot be saved in" in caplog.text)


@pytest.mark.medium
@anew
async def test_a_start_searches_at_most_100_versions(member: Running) -> None:
    """Only the last hundred versions are searched for a valid document."""
    async with Client(url(member)) as client:
        await client.config.put("long", Checkout())
        key = "config/default/long"
        await asyncio.gather(*(client.kv.put(key, "not a JSON") for _ in range(100)))
        assert (await client.config.follow("long", Checkout)).revision > 0
        await client.kv.put(key, "not a JSON")
        with pytest.raises(UnreadableConfig):
            await client.config.follow("long", Checkout)
        with pytest.raises(NotFound, match="no other version"):
            await client.config.rollback("long")
        assert len(await client.config.history("long", limit=102)) == 102


@anew
async def test_documents_are_plain_json_in_plain_keys(member: Running) -> None:
    """The key holds the document alone, without its metadata; writing the key writes the document,
    with a byte order mark and CRLF too."""
    async with Client(url(member), namespace="shop/eu") as client:
        await client.config.put("plain", Checkout(), reason="why not")
        await client.config.put("plain", Checkout(new_flow=True), share=10)
        record = await client.kv.get("config/shop%2Feu/plain")
        assert record is not None
        assert json.loads(record.value) == {"max_items": 50, "new_flow": False}
        async with client.config.follow("plain", Checkout) as config:
            text = '{\r\n  "max_items": 9\r\n}'
            put = await client.kv.put("config/shop%2Feu/plain", text.encode("utf-8-sig"))
            await config.reached(put.revision)
            assert config.value == Checkout(max_items=9)
            version = await client.config.get("plain")
            assert (version.revision, version.reason) == (put.revision, "")
            assert version.trial == {"max_items": 50, "new_flow": True}


@anew
async def test_the_last_valid_value_is_kept(
    member: Running, caplog: pytest.LogCaptureFixture
) -> None:
    """A document that does not fit the type is rejected and reported, without its value; a deleted
    one stays in effect, and a program that starts then finds the last one that fits."""
    caplog.set_level(logging.INFO)
    events: list[ClientEvent] = []
    async with Client(url(member), on_event=events.append) as client:
        good = await client.config.put("good", Checkout(max_items=5))
        async with client.config.follow("good", Checkout) as config:
            bad = await client.config.put("good", {"max_items": "hunter2"})
            await config.reached(bad.revision)
            assert (config.value.max_items, config.revision) == (5, good.revision)
            assert isinstance(config.error, UnreadableConfig)
            assert "max_items: int parsing" in str(config.error)
            async with client.config.follow("good", Checkout) as later:
                assert (later.value, later.revision) == (config.value, good.revision)
                assert isinstance(later.error, UnreadableConfig)
            restored = await client.config.rollback("good")
            await config.reached(restored.revision)
            assert "the latest version is valid again" in caplog.text
            better = await client.config.put("good", Checkout(max_items=6))
            await config.reached(better.revision)
            await until(lambda: config.error is None)
            assert config.value.max_items == 6
            await client.config.delete("good")
            await until(lambda: isinstance(config.error, NotFound))
            assert config.value.max_items == 6
        await client.kv.put("config/default/bad", "not a JSON")
        with pytest.raises(UnreadableConfig, match="not a JSON object"):
            await client.config.follow("bad", Checkout)
        async with client.config.follow("bad", Checkout, defaults=True) as config:
            assert config.value == Checkout()
        await until(lambda: "config_defaults" in [event.kind for event in events])
    assert "hunter2" not in caplog.text
    assert f"keeping revision {good.revision}\n" in caplog.text
    assert "config 'good' is at revision" in caplog.text
    assert [record.fields for record in caplog.records if hasattr(record, "fields")]


@anew
async def test_an_invalid_document_is_not_written(member: Running) -> None:
    """A document that could not be read back is not written, and the error names the field."""
    hidden = type("Hidden", (pydantic.BaseModel,), {"__annotations__": {"key": pydantic.SecretStr}})
    wrong: list[tuple[Any, str]] = [
        (Plain(max_items="many"), "max_items: expected `int`"),  # type: ignore[arg-type]
        (Checkout.model_construct(max_items=-1), "max_items: greater than"),
        (hidden(key="hunter2"), "key: cannot be read back"),
        ({"rate": float("nan")}, "JSON"),
        ({"at": object()}, "JSON"),
        ([1], "expected a dataclass"),
    ]
    async with Client(url(member)) as client:
        for value, why in wrong:
            with pytest.raises(InvalidRequest, match=why) as caught:
                await client.config.put("refused", value)
            assert "hunter2" not in str(caught.value)
        calls: list[Callable[[], Any]] = [
            lambda: client.config.follow("a b", Checkout),
            lambda: client.config.follow("", Checkout),
            lambda: client.config.follow("a", int),
            lambda: client.config.follow("a", Checkout, on_change="no"),  # type: ignore[arg-type]
        ]
        for call in calls:
            with pytest.raises(InvalidRequest):
                call()
        for options in ({"share": 101}, {"share": True}, {"instances": "web"}, {"reason": "\n"}):
            with pytest.raises(InvalidRequest, match=next(iter(options))):
                await client.config.put("refused", Checkout(), **options)
        for revision in ("1", True, -1):
            with pytest.raises(InvalidRequest, match="if_revision: expected a whole number"):
                await client.config.put("refused", Checkout(), if_revision=revision)  # type: ignore[arg-type]
        with pytest.raises(InvalidRequest, match="limit: expected a whole number"):
            await client.config.history("refused", limit=None)  # type: ignore[arg-type]
        with pytest.raises(NotFound, match="does not exist"):
            await client.config.get("refused")
        with pytest.raises(NotFound, match="fields without defaults"):
            await client.config.follow("refused", Strict)
        with pytest.raises(NotFound, match="for all instances before"):
            await client.config.put("refused", Strict(1), share=5)


@pytest.mark.medium
@anew
async def test_a_trial_reaches_a_stable_share_of_the_instances(member: Running) -> None:
    """A share of the instances gets the document on trial, the same ones after a restart and when
    the share grows; the others get it once it is promoted, and nobody after a rollback."""
    names = [f"web-{number}" for number in range(40)]
    old, new = Checkout(), Checkout(new_flow=True)
    async with Client(url(member)) as client:

        async def on_trial() -> set[str]:
            configs = await asyncio.gather(
                *(client.config.follow("trial", Checkout, instance=name) for name in names)
            )
            for config in configs:
                assert config.value == (new if config.on_trial else old)
                await config.close()
            return {name for name, config in zip(names, configs, strict=True) if config.on_trial}

        await client.config.put("trial", old)
        await client.config.put("trial", new, share=25)
        some = await on_trial()
        assert 0 < len(some) < 40
        assert await on_trial() == some
        await client.config.put("trial", new, share=60, instances=["web-0", "web-1"])
        assert await on_trial() > some
        assert {"web-0", "web-1"} <= await on_trial()
        async with client.config.follow("trial", Checkout, instance=min(some)) as config:
            ended = await client.config.rollback("trial")
            await config.reached(ended.revision)
            assert (config.value, config.on_trial) == (old, False)
            with pytest.raises(NotFound, match="no trial version"):
                await client.config.promote("trial")
            await client.config.put("trial", new, share=25)
            promoted = await client.config.promote("trial", reason="it sells")
            assert (promoted.value, promoted.trial) == (new.model_dump(), None)
            await config.reached(promoted.revision)
            assert (config.value, config.on_trial) == (new, False)


@pytest.mark.medium
@anew
async def test_history_records_when_where_and_why(member: Running) -> None:
    """Each version records when it was written, from where and why; any of them can be restored,
    even after the document was deleted."""
    async with Client(url(member)) as client:
        first = await client.config.put("told", {"a": 1}, reason="begin")
        await client.config.put("told", {"a": 2}, share=50, reason="try")
        await client.config.promote("told")
        versions = await client.config.history("told")
        assert [(version.value["a"], version.reason) for version in versions] == [
            (2, "promoted from 50 %"),
            (1, "try"),
            (1, "begin"),
        ]
        assert all(version.changed_ms and version.origin for version in versions)
        assert (await client.config.rollback("told")).value == {"a": 1}
        assert (await client.config.rollback("told")).value == {"a": 2}
        again = await client.config.rollback("told", revision=first.revision)
        assert (again.value, again.reason) == ({"a": 1}, f"went back to revision {first.revision}")
        await client.config.put("told", {"a": 3})
        await client.config.delete("told")
        with pytest.raises(NotFound):
            await client.config.delete("told")
        assert (await client.config.rollback("told")).value == {"a": 3}
        assert [version.name for version in await client.config.list("tol")] == ["told"]
        with pytest.raises(NotFound, match="no other version"):
            await client.config.rollback("never")


@pytest.mark.medium
@anew
async def test_concurrent_changes_are_not_lost(member: Running) -> None:
    """A change based on an older revision is rejected; concurrent changes are applied in turn."""
    async with Client(url(member)) as client:
        seen = await client.config.put("guarded", {"a": 1}, if_revision=0)
        await client.config.put("guarded", {"a": 2}, if_revision=seen.revision)
        for stale in (0, seen.revision):
            with pytest.raises(Conflict, match="read it again"):
                await client.config.put("guarded", {"a": 3}, if_revision=stale)
        assert (await client.config.get("guarded")).value == {"a": 2}
        puts = (client.config.put("guarded", {"a": number}, share=5) for number in range(8))
        await asyncio.gather(*puts)
        trials = [version.trial for version in await client.config.history("guarded", limit=8)]
        assert sorted(trial["a"] for trial in trials if trial) == [*range(8)]


@anew
@pytest.mark.parametrize("plain", ["neither", "valid", "invalid"])
async def test_earlier_versions_survive_compaction(member: Running, plain: str) -> None:
    """A start, the history and a rollback find them, even if a plain put wrote one of the two."""
    name = f"compacted-{plain}"
    async with Client(url(member)) as client:
        revisions = []
        for kind, document in (("valid", {"max_items": 5}), ("invalid", {"max_items": "6"})):
            if kind == plain:
                await client.kv.put(f"config/default/{name}", json.dumps(document))
            else:
                await client.config.put(name, document)
            revisions.append(client.revision)
        await client.kv.compact((await client.kv.put("other", "x")).revision)
        async with client.config.follow(name, Plain, defaults=True) as config:
            assert (config.value, config.revision) == (Plain(5), revisions[0])
        assert [each.revision for each in await client.config.history(name)] == revisions[::-1]
        with pytest.raises(Compacted):
            await client.config.get(name, revision=revisions[0] - 1)
        assert (await client.config.rollback(name)).value == {"max_items": 5}
        assert (await client.config.rollback(name, revision=revisions[1])).value == document


@pytest.mark.medium
@anew
async def test_the_archive_is_bounded_and_deleted_with_its_document(member: Running) -> None:
    """It is bounded in versions and bytes, and never prevents a write."""
    key = "config/default/bounded"
    async with Client(url(member)) as client:
        for number in range(ARCHIVED_MAX + 2):
            await client.config.put("bounded", {"a": number})
        await client.kv.compact(client.revision)
        versions = await client.config.history("bounded", limit=100)
        assert [each.value["a"] for each in versions] == [*range(ARCHIVED_MAX + 1, 1, -1)]
        for letter in "abcd":
            await client.config.put("bounded", {"a": letter * 600_000})
        copies = (await client.kv.range(prefix=f"{key}#")).kvs
        assert 0 < sum(len(record.value) for record in copies) <= ARCHIVED_BYTES_MAX
        await client.config.put("bounded", {"a": "e" * 1_200_000})
        await client.kv.delete(key)
        await client.kv.put(key, "{}")
        await client.kv.compact(client.revision)
        assert len(await client.config.history("bounded")) == 1
        await client.config.delete("bounded")
        assert not (await client.kv.range(prefix=key)).kvs


@pytest.mark.medium
@anew
@pytest.mark.parametrize(("puts", "size"), [(16, 100_000), (1, 600_000)])
async def test_the_archive_takes_what_fits_into_a_request(
    member: Running, puts: int, size: int
) -> None:
    """If plain puts wrote more than one request can archive, the last valid version is kept."""
    name, padding = f"backlog-{puts}", "x" * size
    async with Client(url(member)) as client:
        for number in range(1, puts + 1):
            document = json.dumps({"max_items": number, "padding": padding})
            await client.kv.put(f"config/default/{name}", document)
        await client.config.put(name, {"max_items": "many", "padding": padding})
        await client.kv.compact(client.revision)
        async with client.config.follow(name, Plain) as config:
            assert config.value == Plain(puts)


@pytest.mark.medium
async def test_a_program_starts_without_the_cluster(
    tmp_path: Path, unused_tcp_port: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It uses the last valid document from disk, or else its defaults if allowed, and follows the
    cluster's once that answers."""
    disk, endpoint = tmp_path / "copies", f"http://127.0.0.1:{unused_tcp_port}"
    monkeypatch.setattr(cache, "CONFIRM_SECONDS", 0.01)
    async with serving(tmp_path / "data", unused_tcp_port), Client(endpoint) as client:
        for name in ("checkout", "spoilt"):
            written = await client.config.put(name, Checkout(max_items=3))
            await client.config.follow(name, Checkout, disk=disk)
        await client.config.put("spoilt", {"max_items": "many"})
        await until(lambda: any(b"#kept" in file.read_bytes() for file in disk.glob("*.copy")))
    monkeypatch.setattr(cache, "DISK_OPEN_SECONDS", 0.01)
    monkeypatch.setattr(cache, "OPEN_SECONDS", 0.01)
    async with Client(endpoint, connect_timeout=0, retry=FAST) as client:
        with pytest.raises(ConnectFailed):
            await client.config.follow("checkout", Checkout)
        stored = await client.config.follow("checkout", Checkout, disk=disk)
        assert (stored.value.max_items, stored.source, stored.error) == (3, "disk", None)
        assert stored.age < 600
        spoilt = await client.config.follow("spoilt", Checkout, disk=disk)
        assert (spoilt.value.max_items, spoilt.revision) == (3, written.revision)
        assert (spoilt.source, type(spoilt.error)) == ("disk", UnreadableConfig)
        config = await client.config.follow("checkout", Checkout, defaults=True)
        assert (config.value, config.source) == (Checkout(), "defaults")
        assert config.age == float("inf")
        async with serving(tmp_path / "data", unused_tcp_port):
            await until(lambda: config.value.max_items == 3)
            await until(lambda: stored.source == config.source == "live")
        await until(lambda: config.source == "memory")
        assert config.value.max_items == 3


@pytest.mark.medium
@anew
async def test_threads_follow_documents(member: Running) -> None:
    """The synchronous client follows documents too."""

    def follow() -> None:
        with sync.Client(url(member)) as client:
            received: list[Checkout] = []
            with client.config.follow("threads", Checkout, on_change=received.append) as config:
                assert_type(config.value, Checkout)
                changes = config.changes()
                assert next(changes) == config.value == Checkout()
                written = client.config.put("threads", Checkout(max_items=4))
                config.reached(written.revision)
                assert next(changes).max_items == config.value.max_items == 4
                assert (config.revision, config.source) == (written.revision, "live")
                assert (config.error, config.on_trial, config.age < 60) == (None, False, True)
            assert list(changes) == []
            assert config.value.max_items == 4
            assert [version.revision for version in client.config.list("thr")] == [written.revision]

    await asyncio.to_thread(follow)


@pytest.mark.medium
@anew
async def test_threads_follow_until_the_client_is_closed(member: Running) -> None:
    """A callback gets changes even if the result of `follow` is dropped; once the client is closed,
    iterators end, values stay, and closing a follower is harmless."""

    def follow() -> None:
        received = SimpleQueue[Checkout]()
        client = sync.Client(url(member))
        client.config.follow("kept", Checkout, on_change=received.put)
        gc.collect()
        config = client.config.follow("kept", Checkout)
        client.config.put("kept", Checkout(max_items=4))
        assert received.get().max_items == 4
        changes = config.changes()
        last = next(changes)
        client.close()
        assert (list(changes), config.value) == ([], last)
        config.close()

    await asyncio.to_thread(follow)


@anew
@pytest.mark.parametrize("reason", ["", "fix the type"])
async def test_equal_values_of_different_types_are_changes(member: Running, reason: str) -> None:
    """Each of 1, 1.0 and true is stored, announced, promoted and rolled back to."""
    name = f"types-{len(reason)}"
    seen: list[dict[str, Any]] = []
    async with Client(url(member)) as client:
        await client.config.put(name, {"a": [1]})
        async with client.config.follow(name, dict, on_change=seen.append):
            await client.config.put(name, {"a": [1.0]}, reason=reason)
            await until(lambda: len(seen) == 1)
            await client.config.put(name, {"a": [True]}, instances=["other"])
            await client.config.promote(name, reason=reason)
            await until(lambda: len(seen) == 2)
            await client.config.rollback(name)
            await until(lambda: len(seen) == 3)
    assert [type(each["a"][0]) for each in seen] == [float, bool, float]


@anew
@pytest.mark.parametrize("is_running", [False, True])
async def test_a_restart_forgets_a_deleted_document(
    member: Running, tmp_path: Path, is_running: bool
) -> None:
    """The copy on disk is discarded, whether or not the program has seen the deletion."""
    async with Client(url(member)) as client:
        await client.config.put("deleted", {"max_items": 3})
        async with client.config.follow("deleted", Plain, disk=tmp_path) as config:
            if is_running:
                await client.config.delete("deleted")
                await until(lambda: config.error is not None)
                assert config.value == Plain(3)
        if not is_running:
            await client.config.delete("deleted")
        async with client.config.follow("deleted", Plain, disk=tmp_path) as config:
            assert (config.value, config.source, config.error) == (Plain(), "defaults", None)
    [copy] = await asyncio.to_thread(lambda: list(tmp_path.glob("*.copy")))
    assert b"#kept" not in copy.read_bytes()
