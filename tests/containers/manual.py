"""Takes commands out of the manual, so that a page and its test cannot drift apart."""

from __future__ import annotations

import re
from pathlib import Path


class Section:
    """The text between a heading of a page in docs/operating and the next heading.

    Attributes:
        blocks: The commands of each console block.
    """

    def __init__(self, checkout: Path, page: str, heading: str) -> None:
        whole = (checkout / f"docs/operating/{page}.md").read_text(encoding="utf-8")
        self.name = f'"{heading}" in {page}.md'
        self.text = whole.partition(f"# {heading}\n")[2].partition("\n##")[0]
        assert self.text, f"the manual has no section {self.name}"
        parts = re.sub(r" *\\\n *", " ", self.text).split("```")
        self.blocks = [re.findall(r"^ *\$ (.+)", part, re.MULTILINE) for part in parts[1::2]]
        self._spans = re.findall(r"`([^`]+)`", " ".join(" ".join(parts[::2]).split()))

    def block(self, words: str) -> list[str]:
        """Return the first block in which a command contains the words."""
        found = [block for block in self.blocks if any(words in line for line in block)]
        assert found, f"{self.name} has no block with `{words}`"
        return found[0]

    def command(self, words: str) -> str:
        """Return the first command that contains the words, from a block or else from the prose."""
        found = [line for block in (*self.blocks, self._spans) for line in block if words in line]
        assert found, f"{self.name} has no command with `{words}`"
        return found[0]


def filled(line: str, **values: str) -> str:
    """Replace the placeholders in a command."""
    return re.sub(r"\b[A-Z_]+\b", lambda word: values.get(word[0], word[0]), line)
