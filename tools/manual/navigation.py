"""The navigation of the site: the pages in sections, and the generated reference."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from tools.manual.pages import HOME, README, ROOT, page_of, target_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

SECTIONS: Final = {
    "Start": (
        "getting-started.md",
        "howto/first-calls.md",
        "howto/other-languages.md",
        "glossary.md",
    ),
    "How-to": ("howto",),
    "Frameworks": (
        *("howto/celery.md", "howto/django.md", "howto/flask.md", "howto/apscheduler.md"),
        *("howto/sqlalchemy.md", "howto/taskiq.md"),
    ),
    "Operating": (
        *("operating.md", "howto/cluster.md", "howto/upgrade.md", "howto/sizing.md"),
        *("howto/deploy.md", "howto/shared-log.md", "howto/etcd.md", "howto/backups.md"),
        *("SECURITY.md", "howto/authentication.md", "howto/kubernetes-login.md"),
        *("reference/permissions.md", "howto/tls.md"),
        "howto/teams.md",
        *("dashboard.md", "howto/monitor.md", "howto/alerts.md", "howto/drills.md", "errors.md"),
    ),
    "Reference": ("reference", "protocol.md"),
    "Promises": ("guarantees.md", "performance.md", "CHANGELOG.md"),
    "Inside": (),
}
"""The pages and folders of each section, by their path without the leading ``docs/``."""


def section_of(page: Path) -> str:
    """Return the section that lists a page, or else its folder; other pages belong to "Inside"."""
    if page == HOME:
        return "Start"
    titles = {entry: title for title, entries in SECTIONS.items() for entry in entries}
    path = page.as_posix().removeprefix("docs/")
    return titles.get(path) or titles.get(path.partition("/")[0], "Inside")


def readme_order() -> dict[Path, int]:
    """Return the position of the README's last link to each page: its table of pages comes last."""
    links = re.findall(r"\]\(([^)]+)\)", (ROOT / README).read_text(encoding="utf-8"))
    return {
        page_of(target.relative_to(ROOT)): position
        for position, link in enumerate(links)
        if (target := target_of(link, README)) is not None
    }


def navigation(pages: Iterable[Path], generated: Mapping[str, list[Path]]) -> list[dict[str, Any]]:
    """Assign every page to a section.

    Args:
        pages: The pages of the repository. Within a section they follow the README's order. Those
            that it does not link to, such as the individual decisions, come last.
        generated: The pages generated from the code, by the title of their group.
    """
    sections: dict[str, list[Any]] = {title: [] for title in SECTIONS}
    order = readme_order() | {HOME: -1}
    for page in sorted(pages, key=lambda page: (page not in order, order.get(page), str(page))):
        sections[section_of(page)].append(str(page))
    sections["Reference"] += [
        {title: [str(page) for page in group]} for title, group in generated.items()
    ]
    return [{title: entries} for title, entries in sections.items() if entries]
