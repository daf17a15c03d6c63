"""The navigation of the site, which follows the manual's indexes."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tools.manual.pages import HOME, ROOT, linked, page_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

CONTENTS: Final = Path("docs/README.md")
INDEXES: Final = [
    Path("docs", part, "README.md") for part in ("reference", "extras", "contributing")
]
_ITEM: Final = re.compile(r"^- (?:\*\*(.+?):\*\*)?(.*(?:\n  .*)*)", re.MULTILINE)
DECISIONS: Final = Path("docs/adr")


def listed_pages() -> dict[tuple[str, str], list[Path]]:
    """Return the pages that the table of contents and the other indexes list, by section and group.

    A heading starts a section, and a list item that starts with a bold title is a group. Other
    pages are in the group ``""``, and so is an index in the section of its title.
    """
    listed: dict[tuple[str, str], list[Path]] = {("Home", ""): [HOME, CONTENTS]}
    for index in (CONTENTS, *INDEXES):
        text = (ROOT / index).read_text(encoding="utf-8")
        _, *parts = re.split(r"^##? (.+)$", text, flags=re.MULTILINE)
        if index != CONTENTS:
            listed[parts[0], ""] = [index]
        for section, body in zip(parts[::2], parts[1::2], strict=True):
            for group, item in _ITEM.findall(body):
                pages = listed.setdefault((section, group), [])
                pages += [page_of(target.relative_to(ROOT)) for target in linked(item, index)]
    return listed


def navigation(pages: Iterable[Path], generated: Mapping[str, list[Path]]) -> list[dict[str, Any]]:
    """Assign every page to a section, and to a group within it.

    Args:
        pages: The pages of the repository. Those that no index lists, such as the individual
            decisions, are grouped at the end of the last section.
        generated: The pages generated from the code, by the title of their group in the reference.
    """
    listed = listed_pages()
    last_section, _ = next(reversed(listed))
    for page in sorted(set(pages).difference(*listed.values())):
        group = "Design decisions" if page.parent == DECISIONS else "Other files"
        listed.setdefault((last_section, group), []).append(page)
    for group, members in generated.items():
        listed.setdefault(("Reference", group), []).extend(members)
    sections: dict[str, list[Any]] = {}
    for (section, group), members in listed.items():
        entries = [str(page) for page in members]
        sections.setdefault(section, []).extend([{group: entries}] if group else entries)
    return [{title: entries} for title, entries in sections.items()]
