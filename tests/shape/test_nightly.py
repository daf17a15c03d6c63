"""Every part of the nightly script is run."""

import re

from tests.shape.source import ROOT


def test_the_workflow_and_the_default_run_every_part() -> None:
    script = (ROOT / ".ci/nightly").read_text(encoding="utf-8")
    workflow = (ROOT / ".github/workflows/nightly.yml").read_text(encoding="utf-8")
    parts = set(re.findall(r"^    ([\w-]+)\)$", script, re.MULTILINE))
    (default,) = re.findall(r"\$\{\*:-(.+)\}", script)
    assert set(default.split()) == parts
    assert set(re.findall(r"PARTS=([\w-]+)", workflow)) == parts
