"""The manual's WebSocket subscribers, which use no SDK, run as they are printed."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from playwright.sync_api import Browser

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.dashboard.browser import headless, tab_of
from tests.docs.blocks import blocks
from tests.docs.programs import Background
from tests.domains.topics.bench import Bench
from tests.domains.topics.forgetting import churn
from tests.support.named import to_json

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]


@pytest.fixture
def programs(server: CoordinatorProcess, repository: Path, tmp_path: Path) -> Path:
    for name, text in blocks(repository / "docs/building/topics.md").items():
        address = server.url.removeprefix("http://")
        (tmp_path / name).write_text(text.replace("127.0.0.1:2379", address))
    return tmp_path


def publish(server: CoordinatorProcess, topic: str, payload: bytes) -> None:
    with Client(server.url) as client:
        client.topics.publish(topic, payload)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with headless() as started:
        yield started


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
@pytest.mark.parametrize(
    ("page", "prefix"),
    [("getting-started", "orders"), ("reference/protocol", "builds")],
)
def test_the_console_script_subscribes(
    browser: Browser,
    server: CoordinatorProcess,
    repository: Path,
    page: str,
    prefix: str,
    host: str,
) -> None:
    """Under the dashboard's content security policy, it prints stored and new messages."""
    topic, url = f"{prefix}.{uuid4().hex}", server.url.replace("127.0.0.1", host)
    publish(server, topic, b"stored")
    with tab_of(browser, url) as tab:
        response = tab.page.goto(url)
        assert response is not None
        assert "connect-src" in response.headers["content-security-policy"]
        with tab.page.expect_console_message(lambda line: line.text == f"{topic} stored"):
            script = blocks(repository / f"docs/{page}.md")["console.js"]
            tab.page.evaluate(f"() => {{ {script} }}")
        with tab.page.expect_console_message(lambda line: line.text == f"{topic} new"):
            publish(server, topic, b"new")


def test_the_subscriber_gets_no_false_gap(repository: Path) -> None:
    """It was connected while other topics were forgotten, and then subscribes again."""
    definitions, _, _ = blocks(repository / "docs/building/topics.md")["subscriber.py"].partition(
        "for url"
    )
    program: dict[str, Any] = {}
    exec(definitions, program)
    params, bench = program["params"], Bench()
    params["pattern"] = "*.never"
    for _ in range(2):
        subscription = bench.subscribe(**params)
        bench.settle()
        churn(bench, "builds.{}")
        bench.settle()
        subscription.cancel()
        assert not bench.gaps(subscription)
        for item in bench.items(subscription):
            program["handle"](to_json(item, named=True))


def test_the_subscriber_resumes(server: CoordinatorProcess, programs: Path) -> None:
    """After a restart of the member, it neither misses nor repeats a message."""
    publish(server, "builds.old", b"one")
    with Background(programs, dict(os.environ), "subscriber.py") as subscriber:
        subscriber.until("builds.old 1 b'one'")
        server.stop()
        server.start()
        publish(server, "builds.new", b"\xff")
        publish(server, "builds.old", b"two")
        assert subscriber.until("two") == "builds.new 1 b'\\xff'\nbuilds.old 2 b'two'\n"


def test_the_subscriber_stops_if_its_request_is_too_large(programs: Path) -> None:
    program = (programs / "subscriber.py").read_text()
    program = program.replace(
        '"after": {}', '"after": {f"builds.{n:036}": 1 for n in range(48000)}'
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, timeout=40)
    assert done.returncode == 1
    assert b"1009" in done.stderr
