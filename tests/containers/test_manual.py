"""An edit of the manual that would break the nightly tests already fails the quick ones."""

import re
from pathlib import Path

from tests.containers.manual import Section

LOOKUP = re.compile(r'\.section\("([^"]+)"(?:, "([^"]+)")?\)(?:\.(block|command)\("([^"]+)"\))?')
"""Finds the lookups whose arguments are literals."""


def test_the_manual_has_the_commands_that_the_tests_look_up(repository: Path) -> None:
    source = "".join(path.read_text("utf-8") for path in Path(__file__).parent.glob("*.py"))
    lookups = LOOKUP.findall(source)
    assert lookups
    for heading, page, method, words in lookups:
        section = Section(repository, page or "containers", heading)
        assert not method or getattr(section, method)(words)
