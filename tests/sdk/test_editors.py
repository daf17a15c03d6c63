"""What an editor shows of a call, asked of pyright as editors ask it."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

import coordinator_sdk

PROGRAM = """\
from coordinator_sdk.sync import Client

client = Client()
client.locks.lock("a")
client.elections.lead("a")
client.services.register("a")
client.kv.put("a", "b")
"""


class Editor:
    """A language server with one open file, over standard input and output."""

    def __init__(self, folder: Path) -> None:
        self._uri = (folder / "program.py").as_uri()
        command = [sys.executable, "-m", "pyright.langserver", "--stdio"]
        path = str(Path(coordinator_sdk.__file__).parent.parent)
        (folder / "pyrightconfig.json").write_text(json.dumps({"extraPaths": [path]}))
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},
        )
        root = folder.as_uri()
        folders = [{"uri": root, "name": "program"}]
        self.ask(
            "initialize", processId=None, rootUri=root, workspaceFolders=folders, capabilities={}
        )
        self._send(method="initialized", params={})
        document = {"uri": self._uri, "languageId": "python", "version": 1, "text": PROGRAM}
        self._send(method="textDocument/didOpen", params={"textDocument": document})

    def _send(self, **message: Any) -> None:
        assert self._process.stdin is not None
        body = json.dumps({"jsonrpc": "2.0", **message}).encode()
        self._process.stdin.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
        self._process.stdin.flush()

    def _receive(self) -> Any:
        assert self._process.stdout is not None
        length = 0
        while line := self._process.stdout.readline().strip():
            if line.lower().startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        assert length, "the language server has ended"
        return json.loads(self._process.stdout.read(length))

    def ask(self, method: str, **params: Any) -> Any:
        """Ask something; what the server asks meanwhile gets no answer worth having."""
        self._send(id=1, method=method, params=params)
        while True:
            message = self._receive()
            if "method" not in message:
                return message["result"]
            if "id" in message:
                count = len(message.get("params", {}).get("items", []))
                self._send(id=message["id"], result=[None] * count)

    def hover(self, line: int, character: int) -> str:
        """What it shows over a place."""
        document, position = {"uri": self._uri}, {"line": line, "character": character}
        shown = self.ask("textDocument/hover", textDocument=document, position=position)
        return str(shown["contents"]["value"])

    def close(self) -> None:
        """End it."""
        self._process.kill()
        self._process.communicate()


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_hovering_over_a_synchronous_call_explains_it(tmp_path: Path) -> None:
    """The hover shows the arguments, the return type and the description, without await."""
    editor = Editor(tmp_path)
    try:
        lines = PROGRAM.splitlines()
        shown = [editor.hover(line, lines[line].index("(") - 1) for line in range(3, len(lines))]
    finally:
        editor.close()
    expected = [
        ["shared: bool = False", "-> Lock", "Name of the lock."],
        ["-> Leadership", "Create a candidacy"],
        ["-> Registration", "with client.services.register("],
        ["-> PutResult", "Write one key."],
    ]
    for text, parts in zip(shown, expected, strict=True):
        assert [part for part in parts if part not in text] == []
        assert "async " not in text
        assert "await" not in text
