"""The navigation of the site, which follows the manual's table of contents."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tools.manual.pages import HOME, ROOT, linked, page_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

CONTENTS: Final = Path("docs/README.md")


def listed_pages() -> dict[str, list[Path]]:
    """Return the pages that the table of contents links to, by the title of their section."""
    text = (ROOT / CONTENTS).read_text(encoding="utf-8")
    _, *parts = re.split(r"^## (.+)$", text, flags=re.MULTILINE)
    return {
        title: [page_of(target.relative_to(ROOT)) for target in linked(body, CONTENTS)]
        for title, body in zip(parts[::2], parts[1::2], strict=True)
    }


def navigation(pages: Iterable[Path], generated: Mapping[str, list[Path]]) -> list[dict[str, Any]]:
    """Assign every page to a section.

    Args:
        pages: The pages of the repository. Those that the table of contents does not list, such as
            the individual decisions, are appended to its last section.
        generated: The pages generated from the code, by the title of their group.
    """
    listed = {"Home": [HOME, CONTENTS], **listed_pages()}
    unlisted = set(pages).difference(*listed.values())
    listed[next(reversed(listed))] += sorted(unlisted)
    sections: dict[str, list[Any]] = {
        title: [str(page) for page in group] for title, group in listed.items()
    }
    sections["Reference"] += [
        {title: [str(page) for page in group]} for title, group in generated.items()
    ]
    return [{title: entries} for title, entries in sections.items()]
