"""``python -m tools.new_domain NAME ABOUT``: generate a working, tested domain.

`tools/domain` has the templates, written for "widgets"; each is copied to the same path in the
checkout, under the new name. `PLACES` are the existing files in which a domain must be listed.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
from keyword import iskeyword
from pathlib import Path

from coordinator.cli.cluster.upgrade import FIRST_RELEASES
from coordinator.wire.command import FORMAT
from coordinator_sdk import __version__

ROOT = Path(__file__).resolve().parents[1]
TEMPLATES = ROOT / "tools" / "domain"
WHAT = "what they are for"

SYNC_CLASS = '''\
class Widgets(SyncWrapper[_widgets.Widgets], covers=_widgets.Widgets):
    """See `coordinator_sdk.widgets.Widgets`."""


'''

SYNC_ATTRIBUTE = "    widgets = Widgets\n"

EVERY_CALL = """\


async def use_widgets(widgets: Widgets) -> None:
    show(await widgets.put("a", "a"))
    show(await widgets.get("a", revision=1, serializable=True, max_staleness=1.5))
    show(await widgets.list(prefix="a", revision=1, serializable=True, max_staleness=1.5))
    show(await widgets.remove("a"))
"""

GLOSSARY = """\
## Widgets

| Term | Meaning |
| --- | --- |
| **Widgets** | About. |

"""

COMMANDS = "| `widget` | `ls`, `show`, `put`, `rm` | [Widgets](../extras/widgets.md) |\n"

PERMISSIONS = """\
| [Widgets](../extras/widgets.md) | Store and remove widgets | `widget:write` |
| | Read and list widgets | `widget:read` |
"""

EXAMPLES = """\
widget ls
widget show blue
widget put blue 'made of glass'
widget rm blue
"""

PLACES: dict[str, tuple[tuple[str, str], ...]] = {
    "coordinator/all_domains.py": (
        (
            r"^from coordinator\.recipes\.\w+ import .*\n",
            "from coordinator.recipes.widgets import commands as widgets\n",
        ),
        (r"^_COMMAND_MODULES = [^)]*", "    widgets,\n"),
    ),
    "coordinator/cli/domain_commands.py": (
        (r'^    "limit": "limits",\n', '    "widget": "widgets",\n'),
    ),
    "coordinator/cli/examples.py": ((r"^(?=discovery new)", EXAMPLES),),
    "sdk/coordinator_sdk/protocol/auth.py": (
        (r'^    "discovery:join",\n', '    "widget:read",\n    "widget:write",\n'),
    ),
    "sdk/coordinator_sdk/__init__.py": (
        (
            r"^    from \.protocol\.topics import .*\n",
            "    from .protocol.widgets import WidgetInfo\n",
        ),
        (r'^    "TopicMessage": .*\n', '    "WidgetInfo": ".protocol.widgets",\n'),
        (r'^    "TopicTruncated",\n', '    "WidgetInfo",\n'),
    ),
    "sdk/coordinator_sdk/client.py": (
        (r"^    from \.topics import .*\n", "    from .widgets import Widgets\n"),
        (r"^        discovery: .*\n", "        widgets: About.\n"),
        (r"^    discovery: .*\n", '    widgets: Widgets = lazy_part(".widgets", "Widgets")\n'),
    ),
    "sdk/coordinator_sdk/sync.py": (
        (r"^from \. import topics .*\n", "from . import widgets as _widgets\n"),
        (r'^    "Used",\n', '    "Widgets",\n'),
        (r"^(?=class Cluster\()", SYNC_CLASS),
        (r"^    discovery = .*\n", SYNC_ATTRIBUTE),
    ),
    "tests/sdk/every_call/asynchronous.py": (
        (
            r"^    from coordinator_sdk\.topics import .*\n",
            "    from coordinator_sdk.widgets import Widgets\n",
        ),
        (r"(?s)\A.*\Z", EVERY_CALL),
    ),
    "tests/sdk/every_call/besides.py": (
        (r"^    latch: sdk\.LatchInfo,\n", "    widget: sdk.WidgetInfo,\n"),
    ),
    "tests/simulation/README.md": (
        (r"^\| [a-z ]+ \| \d+ \| \d+ \|\n", "| remove another widget | 1 | 1 |\n"),
    ),
    "docs/extras/README.md": ((r"\[schedules\]\(schedules.md\)", ", [widgets](widgets.md)"),),
    "docs/glossary.md": ((r"^(?=## Services and topics)", GLOSSARY),),
    "docs/reference/coordctl.md": ((r"^(?=\| `session` )", COMMANDS),),
    "docs/reference/permissions.md": ((r"^(?=\| \[Cluster bootstrap\])", PERMISSIONS),),
    "CHANGELOG.md": (
        (
            r"\A(?:.*\n)*?## \d(?:.*\n)*?(?=\n## )",
            "\n### Widgets\n\n- About: `client.widgets`, `coordctl widget`.\n",
        ),
    ),
}
"""For each file, pairs of a regular expression and the text to insert after its last match."""

WRITERS = (
    "tools.operations_page",
    "tools.sdk_page",
    "tools.sync_types",
    "tools.typescript_types",
    "tools.without_await",
)
"""The tools that regenerate the pages and files that are derived from the code."""


def singular(name: str) -> str:
    """Return the singular of a domain's name, or the name itself if it is no plural."""
    for plural, single in (("ies", "y"), ("ches", "ch"), ("shes", "sh"), ("ss", "ss"), ("s", "")):
        if name.endswith(plural):
            return name.removesuffix(plural) + single
    return name


def renamed(text: str, name: str, about: str) -> str:
    """Fill in a template: the domain's name, its description, and the newest format."""
    text = text.replace("ABOUT", about).replace("About", about[:1].upper() + about[1:])
    single = singular(name)
    for old, new in (("widgets", name), ("widget", single)):
        for written in (str.lower, str.capitalize, str.upper):
            text = text.replace(written(old), written(new))
    return text.replace("NEWEST_FORMAT", str(FORMAT))


def skeleton(root: Path, name: str, about: str = WHAT) -> dict[str, str]:
    """Return the contents of the new and the changed files, by path.

    Raises:
        ValueError: The name or description is invalid, a file exists already, or a pattern of
            `PLACES` does not match.
    """
    if not re.fullmatch("[A-Za-z0-9][A-Za-z0-9 ,'-]{2,59}", about):
        raise ValueError(f"ABOUT={about}: what they are for, in 3 to 60 letters, without a dot")
    if not re.fullmatch("[a-z]{3,30}", name) or iskeyword(name):
        raise ValueError(f"NAME={name}: 3 to 30 small letters, in the plural, such as barriers")
    texts = {}
    for template in sorted(TEMPLATES.rglob("*.txt")):
        path = renamed(str(template.relative_to(TEMPLATES)).removesuffix(".txt"), name, about)
        if (root / path).exists():
            raise ValueError(f"NAME={name}: {path} exists already")
        texts[path] = renamed(template.read_text(encoding="utf-8"), name, about)
    for path, insertions in PLACES.items():
        text = (root / path).read_text(encoding="utf-8")
        for before, inserted in insertions:
            ends = [match.end() for match in re.finditer(before, text, re.MULTILINE)]
            if not ends:
                raise ValueError(f"{path}: no {before!r}: mend PLACES in tools/new_domain.py")
            text = text[: ends[-1]] + renamed(inserted, name, about) + text[ends[-1] :]
        texts[path] = text
    return texts


def make(root: Path, name: str, about: str = WHAT) -> list[str]:
    """Write a domain into a checkout; return the paths that were written."""
    texts = skeleton(root, name, about)
    for path, text in texts.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text, encoding="utf-8")
    sources = [path for path in texts if path.endswith(".py")]
    environment = {**os.environ, "PYTHONPATH": f"{root}{os.pathsep}{root / 'sdk'}"}
    for command in (
        ["ruff", "format", "--quiet", *sources],
        ["ruff", "check", "--quiet", "--fix", *sources],
        ["ruff", "format", "--quiet", *sources],
        *(writer.split() for writer in WRITERS),
    ):
        subprocess.run([sys.executable, "-m", *command], cwd=root, env=environment, check=True)
    return list(texts)


def release_of_format() -> str:
    """Return the earlier release that has the current format; empty if there is none."""
    return "" if FIRST_RELEASES[FORMAT] == __version__ else FIRST_RELEASES[FORMAT]


def main() -> int:
    """Generate a domain in this checkout, and print the next steps."""
    parser = argparse.ArgumentParser(prog="make new-domain", description=__doc__)
    parser.add_argument("name")
    parser.add_argument("about", nargs="?", default="")
    flags = parser.parse_args()
    try:
        paths = make(ROOT, flags.name, flags.about or WHAT)
    except ValueError as error:
        print(error, file=sys.stderr)
        return 1
    print(*paths, sep="\n")
    print(f"\nTry it: make test ARGS=tests/recipes/{flags.name}")
    if release := release_of_format():
        print(
            f"Members of {release} have format {FORMAT}, and do not know the domain: raise FORMAT"
        )
        print("and use it, as docs/contributing/changing-commands.md says.")
    print("What comes next is in CONTRIBUTING.md, A domain.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
