"""The navigation of the site: the README's table of pages, and the generated reference."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from tools.manual.pages import HOME, README, ROOT, page_of, target_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

SECTIONS: Final = {
    "begin": "Start",
    "let one of many work": "How-to",
    "find services": "How-to",
    "follow data": "How-to",
    "write programs": "How-to",
    "use a framework": "Frameworks",
    "run it": "Operating",
    "keep it safe": "Operating",
    "see what is wrong": "Operating",
    "look something up": "Reference",
    "judge it": "Promises",
    "change it": "Inside",
}
"""The section for each row of the README's table."""


def navigation(pages: Iterable[Path], generated: Mapping[str, list[Path]]) -> list[dict[str, Any]]:
    """Assign every page to a section.

    Args:
        pages: The pages of the repository. Those that the README does not list, such as the
            individual decisions, come last.
        generated: The pages generated from the code, by the title of their group.
    """
    sections: dict[str, list[Any]] = {title: [] for title in SECTIONS.values()}
    sections["Start"].append(str(HOME))
    named = {HOME}
    table = (ROOT / README).read_text(encoding="utf-8").partition("\n## Pages\n")[2]
    for words, links in re.findall(r"^\| ([a-z ]+) \| (\[.*) \|$", table, re.MULTILINE):
        section = sections.setdefault(SECTIONS.get(words, words.capitalize()), [])
        for link in re.findall(r"\]\(([^)]+)\)", links):
            target = target_of(link, README)
            if target is not None and (page := page_of(target.relative_to(ROOT))) not in named:
                named.add(page)
                section.append(str(page))
    sections["Inside"] += sorted(str(page) for page in pages if page not in named)
    sections["Reference"] += [
        {title: [str(page) for page in group]} for title, group in generated.items()
    ]
    return [{title: entries} for title, entries in sections.items() if entries]
