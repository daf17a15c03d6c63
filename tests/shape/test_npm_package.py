"""The TypeScript client as users get it: packed by npm, and installed outside the checkout."""

from __future__ import annotations

import gzip
import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from coordinator import __version__
from coordinator_sdk.testing import running
from tests.support.nodejs import CLIENT, ROOT, bundle, environment, node, npm, tool

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(180)]

PAGE = ROOT / "docs/building/browser.md"
PRINTED_URL = "http://127.0.0.1:2379"
BUNDLE_BYTES_MAX = 28_000

BUSY_UNTIL_CLOSED = """
import { connect } from "coordinator-sdk";

const client = await connect({ endpoints: process.argv[2] });
await client.services.register("orders", { address: "10.0.0.1", port: 80 });
await client.topics.subscribe("news");
await client.kv.watch("key");
await new Promise((held) => {
  const holdUntilLost = (lock) => new Promise((lost) => {
    lock.signal.addEventListener("abort", lost);
    held();
  });
  client.locks.request("lock", holdUntilLost).catch(() => {});
});
client.locks.request("lock", () => {}).catch(() => {});
await client.close();
console.log("closed");
"""

STRICT_CONSUMER = """
import { connect, CoordinatorError, type ErrorCode, hasCode } from "coordinator-sdk";
export type { Connection } from "coordinator-sdk/connection";
export type { Operations } from "coordinator-sdk/protocol";

export function describe(error: CoordinatorError, expected: ErrorCode[]): string {
  if (hasCode(error, "lock_lost")) return error.code satisfies "lock_lost";
  if (hasCode(error, ...expected)) return error.code;
  return error.message;
}

export async function work(endpoints: string, token?: string, signal?: AbortSignal) {
  const createWebSocket = (url: string, protocols: string[]) => new WebSocket(url, protocols);
  await using client = await connect({ endpoints, token, createWebSocket });
  return await client.locks.request("strict", { signal }, (lock) =>
    client.locks
      .request(lock.name, { timeoutMs: 0, signal: lock.handOverSignal }, () => "granted")
      .catch((error) => error instanceof CoordinatorError && describe(error, ["acquire_timeout"])),
  );
}
"""


def run(*command: str | Path, cwd: Path) -> str:
    """Run a program that must end by itself and succeed; return its output."""
    ended = subprocess.run(
        command, cwd=cwd, env=environment(), capture_output=True, text=True, timeout=60
    )
    assert ended.returncode == 0, ended.stdout + ended.stderr
    return ended.stdout


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A new project that has installed the packed client, without a registry."""
    tool("tsc")
    source, project = tmp_path_factory.mktemp("source"), tmp_path_factory.mktemp("project")
    shutil.copytree(CLIENT, source, ignore=shutil.ignore_patterns("dist"), dirs_exist_ok=True)
    offline = ["--offline", "--no-update-notifier", f"--cache={source / 'cache'}"]
    run(*npm(), "pack", *offline, cwd=source)
    (archive,) = source.glob("*.tgz")
    (project / "package.json").write_text('{"type": "module"}', encoding="utf-8")
    run(*npm(), "install", *offline, "--no-audit", "--no-fund", archive, cwd=project)
    shutil.rmtree(source)
    return project


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    """The URL of a member."""
    with running() as server:
        yield server.url


def examples() -> dict[str, str]:
    """Return the page's TypeScript programs by file name."""
    text = PAGE.read_text(encoding="utf-8")
    blocks = re.findall(r"^```(?:ts|typescript)\b[^\n]*\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert len(blocks) >= 3
    return {f"example{number}.ts": block for number, block in enumerate(blocks, 1)}


def test_the_package_has_this_version_and_no_dependencies(project: Path) -> None:
    """Installing it installs nothing else, and it has its licence and its README."""
    (package,) = (project / "node_modules").glob("[!.]*")
    manifest = json.loads((package / "package.json").read_text(encoding="utf-8"))
    assert manifest["version"] == __version__
    assert {path.name for path in package.iterdir()} == {
        "LICENSE",
        "README.md",
        "dist",
        "package.json",
    }


def test_the_examples_of_the_manual_run(project: Path, url: str) -> None:
    """Each example passes a strict check against the package's types, and runs to its end."""
    programs = examples()
    for name, program in programs.items():
        assert PRINTED_URL in program
        (project / name).write_text(program.replace(PRINTED_URL, url), encoding="utf-8")
    strictly = ["--noEmit", "--strict", "--module", "nodenext", "--target", "es2023"]
    run(tool("tsc"), *strictly, *programs, cwd=project)
    for name in programs:
        run(node(), name, cwd=project)


def test_the_browser_bundle_is_small(project: Path) -> None:
    """All of the client, minified and compressed, is at most 28 kB."""
    script = project / "all.js"
    exports = 'export * from "coordinator-sdk";\nexport * from "coordinator-sdk/connection";\n'
    script.write_text(exports, encoding="utf-8")
    assert 5_000 < len(gzip.compress(bundle(script).encode(), 6)) <= BUNDLE_BYTES_MAX


def test_node_exits_by_itself_after_close(project: Path, url: str) -> None:
    """No timer or socket outlives `close()`, even with a registration, locks and open streams."""
    (project / "busy.js").write_text(BUSY_UNTIL_CLOSED, encoding="utf-8")
    assert run(node(), "busy.js", url, cwd=project) == "closed\n"


def test_commonjs_and_the_strictest_settings_can_use_it(project: Path, url: str) -> None:
    """It can be required, its types are found without `exports`, and options may be undefined."""
    required = (
        'require("coordinator-sdk").connect.name + require("coordinator-sdk/package.json").type'
    )
    assert run(node(), "--print", required, cwd=project) == "connectmodule\n"
    (project / "consumer.cts").write_text(STRICT_CONSUMER, encoding="utf-8")
    strictly = ["--strict", "--exactOptionalPropertyTypes", "--target", "es2022"]
    legacy = ["--module", "commonjs", "--moduleResolution", "node10", "--ignoreDeprecations", "6.0"]
    run(tool("tsc"), *strictly, *legacy, "consumer.cts", cwd=project)
    program = 'require("./consumer.cjs").work(process.argv[1]).then(console.log)'
    assert run(node(), "--eval", program, url, cwd=project) == "acquire_timeout\n"
