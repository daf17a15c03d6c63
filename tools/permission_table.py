"""Write the table of permissions into its page: what each command and query needs.

Run as ``python -m tools.permission_table``; a test fails when the page is out of date.
"""

from __future__ import annotations

from collections import defaultdict
from pathlib import Path

from coordinator.domains import DOMAINS
from coordinator.state.machine.machine import Machine
from coordinator.state.permissions.core_rules import INTERNAL_COMMANDS
from coordinator_sdk.protocol import auth

PAGE = Path(__file__).resolve().parent.parent / "docs" / "reference" / "permissions.md"
BEGIN, END = "<!-- table: begin -->", "<!-- table: end -->"


def table() -> str:
    """Return the table of the rules that the server enforces, one row per distinct requirement."""
    rules = {
        kind: rule for kind, rule in Machine(()).rules.items() if kind not in INTERNAL_COMMANDS
    }
    for domain in DOMAINS:
        rules |= domain.rules
    operations: dict[str, list[str]] = defaultdict(list)
    for tag, needs in sorted(
        (str(kind.__struct_config__.tag), rule.needs) for kind, rule in rules.items()
    ):
        operations[needs].append(f"`{tag}`")
    lines = ["| Operations | Requirement |", "| --- | --- |"]
    lines += [f"| {', '.join(tags)} | {needs} |" for needs, tags in operations.items()]
    actions = ", ".join(f"`{action}`" for action in auth.ACTIONS)
    return "\n".join([BEGIN, "", *lines, "", f"The available actions are {actions}.", "", END])


def with_table(page: str) -> str:
    """Return the page with its table regenerated."""
    before, _, rest = page.partition(BEGIN)
    _, _, after = rest.partition(END)
    return before + table() + after


if __name__ == "__main__":
    PAGE.write_text(with_table(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
