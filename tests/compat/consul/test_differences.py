"""The agent answers as a real Consul does, except where this folder's README says otherwise."""

from __future__ import annotations

import pytest

from tests.compat.consul.comparison import answers_of, differences
from tests.compat.consul.script import SCRIPT
from tests.compat.consul.servers import ROOT

PAGE = ROOT / "tests/compat/consul/README.md"

pytestmark = [pytest.mark.slow, pytest.mark.nightly, pytest.mark.process, pytest.mark.timeout(180)]


def listed() -> set[str]:
    """Return the names in the first column of the page's table of differences."""
    section = PAGE.read_text().partition("\n## Differences from Consul\n")[2].partition("\n## ")[0]
    rows = [line.split(" | ") for line in section.splitlines() if line.startswith("| ")][2:]
    assert all(len(cells) == 4 and cells[3].strip(" |") for cells in rows), "a reason is missing"
    return {
        difference_name(name.replace("`", ""), agent=cells[2])
        for cells in rows
        for name in cells[0][2:].split(", ")
    }


def difference_name(name: str, agent: str) -> str:
    """Return the comparison's name for an entry: ``no KIND.FIELD`` if the agent omits the field."""
    is_omitted = agent == "Absent" or agent.startswith("Absent under ")
    return f"no {name}" if is_omitted and name.count(".") == 1 else name


async def test_the_manual_lists_exactly_the_differences(agent: str, consul: str) -> None:
    """A difference that the page does not list fails, and so does a listed one that has gone."""
    theirs, ours = await answers_of(consul), await answers_of(agent)
    found: dict[str, str] = {}
    for number, (step, *answers) in enumerate(zip(SCRIPT, theirs, ours, strict=True)):
        for name, left, right in differences(step, *answers):
            example = f"step {number}, {step.request}: Consul {left!r:.200}, agent {right!r:.200}"
            found.setdefault(name, example)
    names = listed()
    problems = [f"not listed: {name} ({found[name]})" for name in found if name not in names]
    problems += [f"listed, but not found: {name}" for name in sorted(names - found.keys())]
    if problems:
        pytest.fail("\n".join(problems), pytrace=False)
