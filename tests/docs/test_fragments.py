"""The short examples of the user guide and its reference pages run as printed.

Python blocks without a file name run in the page's order on one new server, and share their
variables. They may use ``await``, and a connected ``client``. A block that imports the synchronous
client is a program of its own. If a ``text`` block follows directly, it is the expected output.
"""

import ast
import asyncio
import inspect
import os
import re

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import embedded, running
from tests.docs.programs import run

PAGES = (
    "concepts",
    "guide/services",
    "guide/locks",
    "guide/elections",
    "guide/topics",
    "glossary",
    "building/client",
    "building/stopping",
    "building/services",
    "building/locks",
    "building/topics",
    "building/consumers",
)
EXAMPLE = re.compile(r"^```python\n(.*?)^```\n(?:\n```text\n(.*?)^```)?", re.DOTALL | re.MULTILINE)

pytestmark = [pytest.mark.timeout(120), pytest.mark.process, pytest.mark.slow]


async def execute(source, variables):
    """Run a fragment, which may await at its top level."""
    result = eval(compile(source, "example", "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), variables)
    if inspect.iscoroutine(result):
        await result


@pytest.mark.parametrize("page", PAGES)
async def test_the_examples_run_and_print_what_the_page_shows(
    page, repository, tmp_path, monkeypatch, capsys
):
    examples = EXAMPLE.findall((repository / f"docs/{page}.md").read_text(encoding="utf-8"))
    assert any(expected for _, expected in examples)
    with running() as server:
        monkeypatch.setenv("COORDINATOR_ENDPOINTS", server.url)
        async with Client() as client:
            variables = {"client": client, "__name__": "example"}
            for source, expected in examples:
                if "coordinator_sdk.sync" in source:
                    printed = await asyncio.to_thread(run, tmp_path, dict(os.environ), "-c", source)
                else:
                    await execute(source, variables)
                    printed = capsys.readouterr().out
                if expected:
                    assert printed == expected, source


async def test_the_batch_loop_survives_the_loss_of_its_messages(repository):
    """The consumer's session expires where the example inserts its batch into a database."""
    examples = EXAMPLE.findall((repository / "docs/building/consumers.md").read_text("utf-8"))
    [source] = [source for source, _ in examples if "batch.append" in source]
    with embedded() as server:
        async with Client(server.url) as client:
            await execute(source, {"client": client, "print": lambda _: server.expire_sessions()})
