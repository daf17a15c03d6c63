"""The OpenAPI document and the API explorer page."""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from pathlib import Path

import openapi_spec_validator
import pytest
import pytest_asyncio

from coordinator.all_domains import apis
from coordinator.api.http.description import CORE_TAGS
from coordinator.recipes.latches.api import API as LATCHES
from coordinator.server.http.pages import page_folder
from tests.support.member import Running, running

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def member(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Running]:
    """A member that serves one domain."""
    async with running(tmp_path_factory.mktemp("member"), domains=[LATCHES]) as made:
        yield made


@pytest.mark.medium
async def test_the_document_lists_domains_before_operator_groups(member: Running) -> None:
    """Domains are listed before the groups for operators, and none is missing."""
    described = (await member.request("GET", "/openapi.json")).json
    tags = [tag["name"] for tag in described["tags"]]
    used = {one["tags"][0] for path in described["paths"].values() for one in path.values()}
    assert set(tags) == used
    assert tags == ["Sessions", "Latches", *CORE_TAGS]


@pytest.mark.medium
async def test_no_description_is_indented_like_a_code_block(member: Running) -> None:
    paths = (await member.request("GET", "/openapi.json")).json["paths"]
    texts = [one["description"] for path in paths.values() for one in path.values()]
    assert any("\n\n" in text for text in texts)
    assert [text for text in texts if "\n\n    " in text and "::" not in text] == []


@pytest.mark.medium
async def test_the_document_says_what_needs_a_credential(member: Running) -> None:
    """Operations take a bearer token, except probes and those for obtaining one."""
    described = (await member.request("GET", "/openapi.json")).json
    assert described["components"]["securitySchemes"]["bearer"]["scheme"] == "bearer"
    paths = described["paths"]
    assert {"bearer": []} in paths["/v1/kv/put"]["post"]["security"]
    assert paths["/v1/auth/login"]["post"]["security"] == []
    assert paths["/readyz"]["get"]["security"] == []


@pytest.mark.slow
async def test_the_whole_document_is_valid(tmp_path: Path) -> None:
    """It also declares the size of integers, and the responses of the routes that return text."""
    async with running(tmp_path, domains=apis()) as whole:
        described = (await whole.request("GET", "/openapi.json")).json
        for path in ("/livez", "/readyz", "/metrics", "/livez/{check}", "/readyz/{check}"):
            answer = await whole.request("GET", path.replace("{check}", "unknown"))
            declared = described["paths"][path]["get"]["responses"][str(answer.status)]
            assert list(declared["content"]) == [answer.headers["content-type"].partition(";")[0]]
    openapi_spec_validator.validate(described)
    paths = described["paths"]
    assert len({re.sub(r"{\w+}", "{}", path) for path in paths}) == len(paths)
    assert set(paths["/v1/topics/{topic}/signals"]) == {"get", "post"}
    text = json.dumps(described)
    assert text.count('"type": "integer"') == text.count('"format": "int64"') > 0


async def test_the_explorer_runs_no_foreign_script(member: Running) -> None:
    """The page at `/docs` is served, and may load nothing but the member's own files."""
    answer = await member.request("GET", "/docs")
    assert answer.status == 200
    policy = answer.headers["content-security-policy"]
    assert "default-src 'none'; script-src 'self';" in policy
    folder = page_folder()
    assert folder is not None
    is_built = (folder / "docs.html").is_file()
    assert (b"HTTP API" in answer.body) == is_built  # else the page that says what to do
    overview = (await member.request("GET", "/")).headers["content-security-policy"]
    assert "unsafe-inline" not in overview
