"""The navigation of the site, which follows the manual's table of contents."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tools.manual.pages import HOME, ROOT, linked, page_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

CONTENTS: Final = Path("docs/README.md")
_ITEM: Final = re.compile(r"^- (?:\*\*(.+?):\*\*)?(.*(?:\n  .*)*)", re.MULTILINE)
DECISIONS: Final = Path("docs/adr")


def listed_pages() -> dict[tuple[str, str], list[Path]]:
    """Return the pages that the table of contents links to, by section and group.

    A list item that starts with a bold title is a group. Other pages are in the group ``""``.
    """
    text = (ROOT / CONTENTS).read_text(encoding="utf-8")
    _, *parts = re.split(r"^## (.+)$", text, flags=re.MULTILINE)
    listed: dict[tuple[str, str], list[Path]] = {}
    for section, body in zip(parts[::2], parts[1::2], strict=True):
        for group, item in _ITEM.findall(body):
            pages = listed.setdefault((section, group), [])
            pages += [page_of(target.relative_to(ROOT)) for target in linked(item, CONTENTS)]
    return listed


def navigation(pages: Iterable[Path], generated: Mapping[str, list[Path]]) -> list[dict[str, Any]]:
    """Assign every page to a section, and to a group within it.

    Args:
        pages: The pages of the repository. Those that the table of contents does not list, such as
            the individual decisions, are grouped at the end of its last section.
        generated: The pages generated from the code, by the title of their group in the reference.
    """
    listed = {("Home", ""): [HOME, CONTENTS], **listed_pages()}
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
