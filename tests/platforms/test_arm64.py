"""The server and the README's program run on Linux for arm64, which QEMU emulates.

`sh tools/arm64.sh .data/arm64` downloads the emulator, Python and the locked dependencies.
"""

import os
import subprocess
from pathlib import Path

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess
from tests.docs.blocks import blocks
from tests.shape.source import ROOT

PYTHON = ROOT / ".data/arm64/python"
ENVIRONMENT = {"PYTHONPATH": f"{ROOT}:{ROOT / 'sdk'}"}

pytestmark = [
    pytest.mark.slow,
    pytest.mark.nightly,
    pytest.mark.process,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not PYTHON.exists(), reason="needs QEMU: run `sh tools/arm64.sh`"),
]


def run_emulated(program: str, url: str) -> str:
    """Run a Python program on arm64, and return its output."""
    environment = os.environ | ENVIRONMENT | {"COORDINATOR_ENDPOINTS": url}
    return subprocess.check_output([PYTHON, "-c", program], env=environment, text=True)


def test_the_quick_start_runs(tmp_path: Path) -> None:
    """Both sides are emulated, and a native server can open the data afterward."""
    member = CoordinatorProcess(tmp_path / "data", environment=ENVIRONMENT)
    member.command = [str(PYTHON), "-m", "coordinator", "serve"]
    assert run_emulated("import os; print(os.uname().machine)", member.url) == "aarch64\n"
    try:
        member.start(within=600)
        assert "aarch64" in Path(f"/proc/{member.pid}/exe").readlink().name
        output = run_emulated(blocks(ROOT / "README.md")["quickstart.py"], member.url)
    finally:
        member.stop()
    assert output.startswith("found reports at 127.0.0.1:8080\nheld with fencing token ")
    assert output.endswith("received nightly\n")

    with CoordinatorProcess(member.data_dir) as native, Client(native.url) as client:
        stored = client.kv.get("reports/last")
    assert stored is not None
    assert stored.value == b"done"
