"""Reaching members: through a proxy, over IPv6, by unknown host names, from Grafana."""

import re
import socket
import ssl
import subprocess
import sys
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import expect

from coordinator_sdk import TLS
from coordinator_sdk.errors import ConnectFailed
from coordinator_sdk.sync import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.dashboard.browser import headless, tab_of
from tests.dashboard.steps import log_in
from tests.deploy.nginx import nginx
from tests.docs.blocks import blocks
from tests.support.waiting import block_until

pytestmark = [pytest.mark.medium, pytest.mark.process]

PROXY_LOGIN = {"username": "staff", "password": "of the proxy"}


@contextmanager
def member_behind_nginx(
    repository: Path, folder: Path, directives: str = "", options: Sequence[str] = ()
) -> Iterator[tuple[CoordinatorProcess, str]]:
    """Run a member, and nginx with the manual's configuration; yield the member and nginx's URL."""
    coordctl = [sys.executable, "-m", "coordinator.cli.coordctl"]
    subprocess.run([*coordctl, "certs", "--dir", folder], check=True, capture_output=True)
    port = free_port()
    url = f"https://localhost:{port}"
    member = CoordinatorProcess(
        folder / "data", options=options, environment={"COORDINATOR_ADVERTISE_CLIENT_URLS": url}
    )
    block = blocks(repository / "docs/operating/containers.md")["coordinator.conf"]
    replacements = {
        "listen 443": f"listen 127.0.0.1:{port}",
        "server_name db.example;": f"server_name localhost; {directives}",
        "/etc/nginx/db.example-key.pem": f"{folder}/server-key.pem",
        "/etc/nginx/db.example.pem": f"{folder}/server.pem",
        "127.0.0.1:2379": f"127.0.0.1:{member.port}",
    }
    with member, nginx(folder, block, replacements, port):
        yield member, url


def test_nginx_in_front_of_a_member(repository: Path, tmp_path: Path) -> None:
    """With the page's configuration, clients and the dashboard's pages get through nginx by TLS."""
    with member_behind_nginx(repository, tmp_path) as (member, url):
        with Client(url, tls=TLS(ca=str(tmp_path / "ca.pem"))) as client:
            client.kv.put("by", "websocket")
        context = ssl.create_default_context(cafile=str(tmp_path / "ca.pem"))
        headers = {"origin": url}
        change = urllib.request.Request(f"{url}/v1/kv/by", b"page", headers, method="PUT")
        with urllib.request.urlopen(change, context=context) as answer:
            assert answer.status == 200
        with Client(member.url) as client:
            client.auth.init("of root")
        assert httpx.post(f"{url}/prestop", verify=context, trust_env=False).status_code == 403


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_the_dashboard_behind_nginx_with_a_password(repository: Path, tmp_path: Path) -> None:
    """The browser sends nginx's password with each request, and nginx passes it on."""
    users = tmp_path / "htpasswd"
    users.write_text("{username}:{{PLAIN}}{password}\n".format(**PROXY_LOGIN))
    directives = f"auth_basic staff; auth_basic_user_file {users};"
    options = ["--auth-token", "jwt,ttl=20s"]
    with (
        member_behind_nginx(repository, tmp_path, directives, options) as (member, url),
        headless() as browser,
        tab_of(browser, url, http_credentials=PROXY_LOGIN, ignore_https_errors=True) as tab,
    ):
        with Client(member.url) as client:
            client.topics.publish("kept", b"1")
            client.auth.init("of root")
        tab.page.goto(f"{url}/#/topics")
        log_in(tab, "root", "mistyped")
        expect(tab.page.get_by_role("alert")).to_be_visible()
        tab.complaints.clear()  # The browser notes the status 401.
        with tab.page.expect_response("**/v1/auth/renew") as renewed:
            log_in(tab, "root", "of root")
            tab.shows("kept")
        assert renewed.value.status == 200
        assert renewed.value.request.all_headers()["authorization"].startswith("Basic ")
        tab.go("cluster")
        with tab.page.expect_download() as download:
            tab.page.get_by_role("link", name="Download a snapshot").click()
        command = [sys.executable, "-m", "coordinator.cli.coordctl", "snapshot", "status"]
        subprocess.run([*command, download.value.path()], check=True, capture_output=True)
        tab.page.get_by_role("button", name="Log out").click()
        expect(tab.page.get_by_role("dialog", name="Log in")).to_be_visible()


def has_ipv6() -> bool:
    """Tell whether this machine has an IPv6 address, not only a Python that knows them."""
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        return False
    return True


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no IPv6")
def test_a_member_is_reached_by_ipv6_alone(tmp_path: Path) -> None:
    """A member listens on [::1], and clients use it by that."""
    member = CoordinatorProcess(tmp_path / "data")
    member.url = f"http://[::1]:{member.port}"
    with member, Client(member.url) as client:
        client.kv.put("by", "ipv6")
        (listed,) = client.cluster.members()
        assert listed.client_urls == [member.url]


def test_every_panel_queries_existing_metrics(server: CoordinatorProcess, repository: Path) -> None:
    """A member has every metric that the dashboards and alerts for Grafana ask for."""
    folder = repository / "dashboards/grafana"
    asked = "".join(path.read_text() for path in [*folder.glob("*.json"), folder / "alerts.yaml"])
    with urllib.request.urlopen(f"{server.url}/metrics") as answer:
        kinds = dict(re.findall(r"^# TYPE (\w+) (\w+)$", answer.read().decode(), re.MULTILINE))
    series = {f"{name}_bucket" if kind == "histogram" else name for name, kind in kinds.items()}
    drawn = set(re.findall(r"\b(?:coordinator|etcd|process)_\w+", asked))
    assert len(drawn) > 30
    # Only the other route reveals names; the alert that uses them also fires without them.
    assert drawn - series == {"coordinator_consumer_group_filling"}
    with urllib.request.urlopen(f"{server.url}/v1/cluster/largest") as answer:
        assert "# TYPE coordinator_consumer_group_filling gauge" in answer.read().decode()


def test_a_rejected_host_name_is_reported_with_its_flag(server: CoordinatorProcess) -> None:
    """A client that uses a host name unknown to the member gets an error with the flag that adds
    it."""
    name = "127.1"  # Leads to 127.0.0.1 on every machine, without being written as an address.

    def refusal() -> str:
        """Return what a client is told, if it had the time to hear of it."""
        url = f"http://{name}:{server.port}"
        with pytest.raises(ConnectFailed) as failed, Client(url, connect_timeout=0.2) as client:
            client.kv.get("a")
        return str(failed.value) if "answered" in str(failed.value) else ""

    message = block_until("an answer to the client", refusal)
    assert "refused this client" in message
    assert "--allowed-hosts" in message
    assert "start one" not in message
