"""coordctl topic publish, now and for later, against a real coordinator."""

import json
from itertools import islice

import pytest

from coordinator_sdk import sync
from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = [pytest.mark.medium, pytest.mark.process, pytest.mark.timeout(120)]


def test_publish_supports_ids_delays_and_batches(server: CoordinatorProcess) -> None:
    """Ids, expected sequences, delays, times and several lines all take effect."""
    ctl = Ctl(f"127.0.0.1:{server.port}")
    publish = ("topic", "publish", "paid.books")
    assert ctl.ok(*publish, "one", "--id", "1") == "1\n"
    assert ctl.ok(*publish, "one", "--id", "1", "--expect", "0") == "1\n"
    refused = ctl.run(*publish, "two", "--expect", "7")
    assert refused.returncode == 1
    assert "the last message of topic 'paid.books' is 1, not 7" in refused.stderr
    assert ctl.ok(*publish, "--lines", "--header", "a=b", stdin="two\nthree\r\n") == "2\n3\n"
    assert ctl.ok(*publish, "later", "--id", "l", "--delay", "1h").startswith(
        "l will be published at 20"
    )
    published = json.loads(ctl.ok(*publish, "far", "--at", "2999-12-31T12:00Z", "-w", "json"))
    titles, first, second = ctl.ok("topic", "planned", "paid.>").splitlines()
    assert titles.split()[:3] == ["TOPIC", "ID", "PUBLISH"]
    assert second.split() == ["paid.books", "l", second.split()[2], "5", "later"]
    assert first.split()[:3] == ["paid.books", published["id"], "2999-12-31T12:00:00Z"]
    for id in ("l", published["id"]):
        cancelled = ctl.ok("topic", "cancel", "paid.books", id)
        assert cancelled == f"message {id} in topic paid.books canceled\n"
    assert ctl.run("topic", "cancel", "paid.books", "l").returncode == 1
    assert len(ctl.ok("topic", "planned").splitlines()) == 1
    for wrong, words in (
        (("--at", "tomorrow"), "--at: 'tomorrow' is not a date and time, such as 2"),
        (("--lines",), "--lines takes only a topic"),
    ):
        refused = ctl.run(*publish, "x", *wrong)
        assert refused.returncode == 128
        assert words in refused.stderr
    ctl.end()


def test_lines_are_decoded_as_text(server: CoordinatorProcess) -> None:
    """Lines lose their byte-order mark, and UTF-16 is refused; a whole payload stays binary."""
    ctl, text = Ctl(f"127.0.0.1:{server.port}"), "größe\r\n\r\nb\r\n"
    assert ctl.run("topic", "publish", "saved", "--lines", stdin=text.encode("utf-16")).returncode
    for data in (text.encode("utf-8-sig"), b"\xe9\rb"):
        ctl.ok("topic", "publish", "saved", "--lines", stdin=data)
    ctl.ok("topic", "publish", "saved", stdin=text.encode("utf-16"))
    with (
        sync.Client(server.url) as client,
        client.topics.subscribe("saved", start="earliest") as messages,
    ):
        payloads = [message.payload for message in islice(messages, 5)]
    assert payloads == ["größe".encode(), b"b", b"\xe9", b"b", text.encode("utf-16")]


def test_unicode_separators_end_no_line(server: CoordinatorProcess) -> None:
    """JSON Lines may contain them unescaped."""
    ctl, line = Ctl(f"127.0.0.1:{server.port}"), "a\u2028b\u2029c\x85d\fe\vf\x1cg\n"
    for sequence, encoding in enumerate(("utf-8", "utf-8-sig"), 1):
        printed = ctl.ok("topic", "publish", "whole", "--lines", stdin=line.encode(encoding))
        assert printed == f"{sequence}\n"


def test_a_topic_s_size_limit_takes_a_unit(server: CoordinatorProcess) -> None:
    Ctl(server.url).ok("topic", "create", "sized", "--max-bytes", "10MiB")
    with sync.Client(server.url) as client:
        assert client.topics.get("sized").retention.max_bytes == 10 << 20
