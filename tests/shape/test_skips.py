"""The summary of skipped tests."""

import os
import subprocess
import sys
from pathlib import Path

from tests.shape.source import ROOT


def test_skips_with_one_reason_share_a_line(tmp_path: Path) -> None:
    """It does not matter whether a call, a marker or a whole module skips."""
    modules = {
        "call": "def test(): pytest.skip('no etcd')",
        "marker": "@pytest.mark.skip(reason='no etcd')\ndef test(): pass",
        "module": "pytest.skip('no etcd', allow_module_level=True)",
    }
    for name, code in modules.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\n{code}")
    output = subprocess.check_output(
        [sys.executable, "-m", "pytest", "-p", "tests.support.skips"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        text=True,
    )
    (line,) = (line for line in output.splitlines() if "no etcd" in line)
    assert line.split()[0] == "3"
