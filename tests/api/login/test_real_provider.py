"""Logins with tokens from a real OpenID Connect provider, the npm package oidc-provider."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest

from coordinator_sdk import Password, PermissionDenied, Token, Unauthenticated
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import free_port, running
from tests.deploy.programs import program
from tests.docs.blocks import is_taken
from tests.shape.source import ROOT
from tests.support.nodejs import environment, install_client, node
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.nightly, pytest.mark.timeout(180)]

TOKEN_SECONDS = 20
WRITER = """
import { connect } from "coordinator-sdk";

const [endpoints, token] = process.argv.slice(2);
const client = await connect({ endpoints, token });
await client.kv.put("shop/by", "node");
await client.close();
"""


class Provider:
    """A provider that has a new signing key each time that it runs."""

    def __init__(self) -> None:
        self._port = free_port()
        self.url = f"http://127.0.0.1:{self._port}"

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run it until the block ends."""
        fetch = "make compat-applications NAMES=oidc-provider"
        folder = program(ROOT, "oidc-provider/package.json", fetch).parent
        script = Path(__file__).with_name("provider.mjs")
        command = [node(), script, folder, str(self._port), str(TOKEN_SECONDS)]
        with subprocess.Popen(command) as process:
            try:
                block_until("the provider", lambda: is_taken(self._port))
                yield
            finally:
                process.kill()

    def token(self, resource: str = "api://coordinator") -> str:
        """Get a token with the client credentials grant."""
        form = {"grant_type": "client_credentials", "resource": resource}
        login = "orders", "of orders"
        answer = httpx.post(f"{self.url}/token", data=form, auth=login, trust_env=False)
        return str(answer.raise_for_status().json()["access_token"])


@pytest.fixture
def provider() -> Provider:
    return Provider()


@pytest.fixture
def url(provider: Provider) -> Iterator[str]:
    """The URL of a member that gives the provider's client a role."""
    options = [
        f"--oidc-issuer={provider.url}",
        "--oidc-audience=coordinator",
        f"--oidc-jwks-url={provider.url}/jwks",
    ]
    with running(options=options) as server:
        with Client(server.url) as client:
            client.auth.init("of root")
        with Client(server.url, auth=Password("root", "of root")) as root:
            root.auth.add_role("shop")
            root.auth.allow_keys("shop", "readwrite", prefix="shop/")
            for action in ("session:open", "lock:acquire"):
                root.auth.allow("shop", action)
            root.auth.add_role_rule("shop", "default", "orders")
        yield server.url


def test_both_sdks_log_in(provider: Provider, url: str, tmp_path: Path) -> None:
    install_client(tmp_path)
    (tmp_path / "writer.mjs").write_text(WRITER, encoding="utf-8")
    with provider.running():
        command = [node(), "writer.mjs", url, provider.token()]
        subprocess.run(command, cwd=tmp_path, env=environment(), check=True)
        with Client(url, auth=Token(provider.token)) as client:
            assert client.auth.whoami().user == "orders"
            assert client.kv.get("shop/by").value == b"node"
            with pytest.raises(PermissionDenied):
                client.kv.put("bank/a", b"1")


def test_opaque_tokens_and_other_audiences_are_refused(provider: Provider, url: str) -> None:
    with provider.running():
        with Client(url, auth=Token(provider.token())) as client:
            client.kv.put("shop/a", b"1")
        for resource in ("api://billing", "api://coordinator?format=opaque"):
            token = Token(provider.token(resource))
            with pytest.raises(Unauthenticated), Client(url, auth=token) as client:
                client.kv.put("shop/a", b"2")


def test_a_lock_survives_renewals_and_a_new_signing_key(provider: Provider, url: str) -> None:
    """The provider restarts with only a new key, and the lock outlives the first token."""
    with ExitStack() as stack:
        with provider.running():
            client = stack.enter_context(Client(url, auth=Token(provider.token)))
            lock = client.locks.lock("a").acquire()
            first_expiry_ms = client.auth.whoami().expires_ms
        with provider.running():
            block_until(
                "the first token's expiry", lambda: client.auth.whoami().clock_ms > first_expiry_ms
            )
            assert lock.held
            lock.release()
