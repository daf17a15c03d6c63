"""Links between the documentation pages resolve."""

import re
from pathlib import Path
from urllib.parse import unquote

from tests.shape.source import ROOT, files

LINK = re.compile(r"\]\(([^()\s]+)\)")
FENCE = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)


def anchors(text: str) -> set[str]:
    """Return the anchors that the headings of a page get on GitHub."""
    headings = re.findall(r"^#+ (.+)$", FENCE.sub("", text), re.MULTILINE)
    return {
        re.sub(r"[^\w\- ]", "", heading.lower()).strip().replace(" ", "-") for heading in headings
    }


def broken(root: Path, page: str) -> list[str]:
    """Return the links of a page to files or headings that do not exist."""
    text = FENCE.sub("", (root / page).read_text(encoding="utf-8"))
    wrong = []
    for link in LINK.findall(text):
        if re.match(r"[a-z]+:", link):
            continue
        path, _, anchor = unquote(link).partition("#")
        target = (root / page).parent / path if path else root / page
        if not target.exists():
            wrong.append(f"{page}: {link}: no such file")
        elif anchor and anchor not in anchors(target.read_text(encoding="utf-8")):
            wrong.append(f"{page}: {link}: no such heading")
    return wrong


def test_documentation_links_resolve() -> None:
    """Every link of a page to another page, a file or a heading has its target."""
    pages = [path for path in files() if path.endswith(".md")]
    assert [line for page in pages for line in broken(ROOT, page)] == []


def test_broken_links_are_found(tmp_path: Path) -> None:
    """A link to a missing file, and one to a missing heading, are named."""
    (tmp_path / "a.md").write_text("# One `two`\n[x](b.md) [y](a.md#one-two) [z](#three)\n")
    assert broken(tmp_path, "a.md") == [
        "a.md: b.md: no such file",
        "a.md: #three: no such heading",
    ]
