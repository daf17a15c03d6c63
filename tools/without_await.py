"""Generate the test program that makes every call of the synchronous client.

`tests/sdk/every_call/asynchronous.py` makes every call of the async client. Both clients have the
same names, so this is the same text without ``await``: ``python -m tools.without_await``.
"""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

from coordinator_sdk import sync

FOLDER = Path(__file__).parent.parent / "tests" / "sdk" / "every_call"
SOURCE, TARGET = FOLDER / "asynchronous.py", FOLDER / "synchronous.py"
HEAD = '''\
"""Every call of the client for threads with every argument; written by `make fix`."""
'''
REPLACED = {
    "async def": "def",
    "async with": "with",
    "async for": "for",
    "await ": "",
    "anext(": "next(",
    "httpx.Async": "httpx.",
    "grpc.aio.": "grpc.",
}


def render() -> str:
    """Return the generated program."""
    text = SOURCE.read_text(encoding="utf-8")
    text = HEAD + text[text.index('"""\n', 3) + 4 :]
    for phrase, plain in REPLACED.items():
        text = text.replace(phrase, plain)
    names = re.findall(r"from coordinator_sdk\.\w+ import (.*)", text)
    assert all(hasattr(sync, name) for line in names for name in line.split(", "))
    text = re.sub(r"from coordinator_sdk\.\w+ import", "from coordinator_sdk.sync import", text)
    for command in (["check", "--fix", "--quiet", "--select=I"], ["format", "--quiet"]):
        ruff = [sys.executable, "-m", "ruff", *command, "--stdin-filename", str(TARGET), "-"]
        text = subprocess.run(
            ruff, input=text, stdout=subprocess.PIPE, text=True, check=True
        ).stdout
    return text


if __name__ == "__main__":
    TARGET.write_text(render(), encoding="utf-8")
