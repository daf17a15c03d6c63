"""Stored error texts stay as they were released, and clients get their current wording."""

import ast
from pathlib import Path

import pytest

import coordinator
from coordinator.api.error_wording import WORDING, current_wording
from coordinator_sdk import Client, LimitDiffers


@pytest.mark.medium
def test_every_stored_text_is_still_in_the_source() -> None:
    """Editing one where it is raised would make members of two releases diverge."""
    root = Path(coordinator.__file__).parent
    literals = "\n".join(
        node.value
        for folder in ("domains", "recipes", "compat/bootstrap_tokens", "state")
        for path in (root / folder).rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
    )
    parts = [part.strip("; ") for stored in WORDING for part in stored.split("{}")]
    assert [part for part in parts if part.removesuffix(" already") not in literals] == []


def test_every_text_is_reworded_with_all_its_values() -> None:
    for stored, shown in WORDING.items():
        values = [f"'{{{number}}}\\1é'" for number in range(stored.count("{}"))]
        reworded = current_wording(stored.format(*values))
        assert reworded == shown.format(*values)
        assert [value for value in values if value not in reworded] == []


def test_a_name_that_quotes_a_stored_text_is_unchanged() -> None:
    message = "nobody holds 'authentication is enabled already'"
    assert current_wording(message) == message


@pytest.mark.medium
async def test_a_client_gets_the_current_wording_and_the_details(
    coordinator_client: Client,
) -> None:
    async with coordinator_client.locks.semaphore("pool", limit=2):
        with pytest.raises(LimitDiffers, match="pass the same limit in every client") as raised:
            await coordinator_client.locks.semaphore("pool", limit=3).acquire()
    assert raised.value.details["limit"] == 2
