"""The positions, reconnects and buffer of a subscription, and changes of retention."""

from __future__ import annotations

import uuid
from collections.abc import AsyncIterator, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any

import httpx
import pytest

from coordinator_sdk import Client, FutureRevision, Subscription, TopicTruncated, sync
from coordinator_sdk.errors import ConnectionLost, InvalidRequest
from coordinator_sdk.protocol.topics import Retention
from coordinator_sdk.testing import CoordinatorProcess, running
from coordinator_sdk.topics._message_stream import BUFFER_BYTES_MAX
from tests.support.waiting import poll, until

pytestmark = pytest.mark.process
REQUEST_BYTES_MAX = 128 << 10


@pytest.fixture(scope="module")
def member() -> Iterator[CoordinatorProcess]:
    """Run a coordinator that accepts only small requests."""
    with running(options=["--max-request-bytes", str(REQUEST_BYTES_MAX)]) as process:
        yield process


@pytest.fixture
async def client(
    member: CoordinatorProcess, request: pytest.FixtureRequest
) -> AsyncIterator[Client]:
    """Connect, in a namespace of the test's own."""
    async with Client(member.url, namespace=request.node.name) as connected:
        yield connected


def buffered_bytes(subscription: Subscription) -> int:
    return sum(len(message.payload) for message in subscription._stream.items)


async def read_while(subscription: Subscription, topic: str) -> None:
    async for message in subscription:
        assert message.topic == topic


@pytest.mark.parametrize(
    ("pattern", "after"), [(">", {"busy": 1}), ("quiet", {"busy": 1}), (">", {})]
)
async def test_positions_that_would_skip_a_quiet_topic_are_refused(
    client: Client, pattern: str, after: dict[str, int]
) -> None:
    with pytest.raises(InvalidRequest) as refusal:
        client.topics.subscribe(pattern, after=after)
    assert refusal.value.details["field"] == "after"
    async with client.topics.reader() as reader:
        with pytest.raises(InvalidRequest):
            await reader.add(pattern, after=after)
    if after:
        await client.topics.publish("busy", "x")
    async with client.topics.subscribe(pattern) as first:
        checkpoint = first.checkpoint
    await client.topics.publish("quiet", "x")
    for remedy in ({"start": "earliest"}, {"checkpoint": checkpoint}):
        async with client.topics.subscribe(pattern, after=after, **remedy) as resumed:
            assert (await anext(resumed)).topic == "quiet"


async def test_positions_that_an_earlier_release_saved_resume_from_their_revision(
    client: Client,
) -> None:
    """The revision stands for the topics that were deleted, and for those without a message."""
    revision = (await client.topics.publish_many([("read", "1"), ("dropped", "1")])).revision
    await client.topics.publish_many([("read", "2"), ("quiet", "1")])
    saved = {"read": 1, "revision of >": revision, "progress of >": revision}
    async with client.topics.subscribe(">", after=saved) as resumed:
        messages = [await anext(resumed) for _ in range(2)]
    assert {(each.topic, each.sequence) for each in messages} == {("read", 2), ("quiet", 1)}
    with pytest.raises(FutureRevision):  # The cluster was restored.
        await client.topics.subscribe(">", after={"revision of >": 1 << 52}).open()


async def test_a_subscription_to_many_topics_survives_a_reconnect(client: Client) -> None:
    """It resumes although its positions exceed the size limit of a request."""
    async with client.topics.subscribe(">") as messages:
        for _ in range(3):
            await client.topics.publish_many((uuid.uuid4().hex * 7, "x") for _ in range(250))
            for _ in range(250):
                await anext(messages)
        assert sum(map(len, messages._messages.point.positions)) > REQUEST_BYTES_MAX
        assert client._connection._socket is not None
        client._connection._socket.abort(ConnectionLost("by a test"))
        await client.topics.publish("next", "x")
        assert ((await anext(messages)).topic, messages.resumes) == ("next", 1)


@pytest.mark.parametrize("start", ["earliest", "since"])
@pytest.mark.parametrize("removal", ["publish", "batch", "limit", "delete", "none"])
async def test_a_reconnect_reports_what_an_unread_topic_lost(
    member: CoordinatorProcess, removal: str, start: str
) -> None:
    """Removals after the start are a gap, and those before it are not."""
    with sync.Client(member.url, namespace=f"unread-{removal}-{start}") as other:
        async with Client(member.url, namespace=f"unread-{removal}-{start}") as client:
            topics = other.topics
            topics.publish_many([("a", "x")] * 10)
            topics.create("b", max_messages=3)
            first = 1 if start == "since" else 3  # Earlier removals would be a gap for `since`.
            for _ in range(first + 2):
                topics.publish("b", "x")
            options: dict[str, Any] = (
                {"since": timedelta(hours=1)} if start == "since" else {"start": start}
            )
            async with client.topics.subscribe(">", credit=2, **options) as messages:
                await anext(messages)
                assert client._connection._socket is not None
                client._connection._socket.abort(ConnectionLost("by a test"))
                # The synchronous calls block the loop, so the client reconnects only after them.
                if removal == "publish":
                    topics.publish("b", "x")
                elif removal == "batch":
                    topics.publish_many([("b", "x")])
                elif removal == "limit":
                    topics.create("b", max_messages=2)
                elif removal == "delete":
                    topics.delete("b")
                if removal != "delete":
                    topics.create("b", max_messages=100)
                    topics.publish("b", "removes nothing")
                if removal == "none":
                    received = [await anext(messages) for _ in range(13)]
                    sequences = [m.sequence for m in received if m.topic == "b"]
                    assert sequences == [*range(first, first + 4)]
                    return
                with pytest.raises(TopicTruncated, match="'b'"):
                    await read_while(messages, "a")


async def test_a_removal_of_messages_before_since_is_no_gap(
    member: CoordinatorProcess, client: Client
) -> None:
    """The subscription never wanted them."""
    await client.topics.create("a", max_messages=1)
    await client.topics.publish("a", "old")
    async with client.topics.subscribe("a", start="earliest") as messages:
        old = await anext(messages)
    since = datetime.fromtimestamp((old.timestamp_ms + 1.5) / 1000, UTC)

    async def has_clock_passed() -> bool:
        await client.topics.publish("clock", "x")
        async with client.topics.subscribe("clock", start="last") as ticks:
            return (await anext(ticks)).timestamp_ms > old.timestamp_ms + 2

    await poll(has_clock_passed)
    with sync.Client(member.url, namespace=client.namespace) as other:
        async with client.topics.subscribe("a", since=since) as messages:
            assert client._connection._socket is not None
            client._connection._socket.abort(ConnectionLost("by a test"))
            other.topics.publish("a", "new")
            assert (await anext(messages)).payload == b"new"


async def test_a_request_says_why_it_cannot_try_once(client: Client) -> None:
    """``timeout=0`` is refused with the reason."""
    with pytest.raises(InvalidRequest, match="a reply takes time"):
        await client.topics.request("a", timeout=0)


@pytest.mark.slow
async def test_the_buffer_is_bounded_in_bytes(client: Client) -> None:
    """A backlog of large messages stays on the server until the program reads it."""
    size, count = 120_000, 300
    for _ in range(count):
        await client.topics.publish("large", bytes(size))

    async def is_stopped() -> bool:
        shown = await client.topics.subscribers()
        return bool(shown) and shown[0].lag > 0

    async with client.topics.subscribe("large", start="earliest") as messages:
        await until(lambda: buffered_bytes(messages) > BUFFER_BYTES_MAX)
        await poll(is_stopped)
        for sequence in range(1, count + 1):
            assert buffered_bytes(messages) < BUFFER_BYTES_MAX + 5 * size
            assert (await anext(messages)).sequence == sequence
        for _ in range(8):
            await client.topics.publish_many([("large", "small")] * 250)
            for _ in range(250):
                await anext(messages)
        assert messages._stream.credit == 1024, "small messages get the full credit again"


async def test_an_omitted_limit_is_unchanged(client: Client) -> None:
    """Only the limits that are given change, and None resets one to its default."""
    topics = client.topics
    await topics.create("a", max_messages=0, max_bytes=0)
    await topics.create("a", max_age=timedelta(hours=1))
    assert not (await topics.create("a")).changed
    assert (await topics.get("a")).retention == Retention(3_600_000, 0, 0)
    await topics.create("a", max_bytes=None)
    assert (await topics.get("a")).retention == Retention(3_600_000, 0)


def test_an_omitted_limit_is_unchanged_over_http(member: CoordinatorProcess) -> None:
    """A limit that the body omits keeps its value, and null resets one to its default."""
    with httpx.Client(base_url=f"{member.url}/v1/topics", trust_env=False) as http:
        for limits in ({"max_age_ms": 0, "max_bytes": 0}, {"max_messages": 7}, {"max_bytes": None}):
            http.put("/limits", json={"retention": limits}).raise_for_status()
        assert Retention(**http.get("/limits").json()["retention"]) == Retention(0, 7)
        assert http.put("/limits", json={"keep": ["age"]}).status_code == 400


async def test_a_delay_can_be_a_timedelta(client: Client) -> None:
    """`delay` accepts a timedelta, like `since`."""
    planned = await client.topics.publish("a", "x", delay=timedelta(hours=1))
    assert [message.id for message in await client.topics.planned()] == [planned.id]


def test_a_new_client_resumes_from_a_checkpoint(member: CoordinatorProcess) -> None:
    """It is saved before the first message, and between the messages of one revision."""
    with sync.Client(member.url) as client:
        client.topics.publish("saved.a", "old")
        with client.topics.subscribe("saved.>") as messages:
            saved = messages.checkpoint
        client.topics.publish_many([("saved.a", "1"), ("saved.a", "2"), ("saved.b", "3")])
    for payload in (b"1", b"2", b"3"):
        with (
            sync.Client(member.url) as client,
            client.topics.subscribe("saved.>", checkpoint=saved) as messages,
        ):
            assert next(messages).payload == payload
        saved = messages.checkpoint


async def test_a_checkpoint_stays_before_a_raised_gap(client: Client) -> None:
    await client.topics.create("a", max_messages=1)
    messages = await client.topics.subscribe("a").open()
    await messages.close()
    for payload in "123":
        await client.topics.publish("a", payload)
    for _ in range(2):
        messages = client.topics.subscribe("a", checkpoint=messages.checkpoint)
        with pytest.raises(TopicTruncated):
            await anext(messages)


async def test_an_unusable_checkpoint_is_refused(client: Client) -> None:
    async with client.topics.subscribe(">") as messages:
        saved = messages.checkpoint
    changes = {
        "cluster": "1",
        "namespace": "other",
        "pattern": "a",
        "headers": {"a": "b"},
        "revision": 1 << 52,
        "position": 1 << 52,
        "recent": {"a": -1},
    }
    values: list[Any] = ["text", {}, *(saved | {name: value} for name, value in changes.items())]
    for value in values:
        with pytest.raises(InvalidRequest) as raised:
            await client.topics.subscribe(">", checkpoint=value).open()
        assert raised.value.details["field"] == "checkpoint"
