"""The SDK's main calls can be looked up in the repository, without a running server."""

import inspect

import pytest

from coordinator_sdk.web import coordinated
from tests.shape.source import ROOT, files
from tools import sdk_page


@pytest.mark.medium
def test_the_summary_of_the_sdk_is_up_to_date() -> None:
    """The page matches the signatures and docstrings; `make fix` regenerates it."""
    assert sdk_page.PAGE.read_text(encoding="utf-8") == sdk_page.page()


def test_the_summary_has_every_argument_of_the_lifespan() -> None:
    """A web application configures its client and its registration only through these."""
    section = sdk_page.PAGE.read_text(encoding="utf-8").partition("\n## coordinated\n")[2]
    for name in inspect.signature(coordinated).parameters:
        assert f"| `{name}` |" in section


def test_no_link_leads_into_a_served_manual() -> None:
    """Pages link to each other's files, not to the copies that a member serves."""
    pages = [ROOT / path for path in files() if path.endswith(".md")]
    assert [page for page in pages if ":2379/manual/docs" in page.read_text(encoding="utf-8")] == []
