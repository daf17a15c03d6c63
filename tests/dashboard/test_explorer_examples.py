"""The prefilled requests at `/docs` work, once the IDs that they ask for are entered."""

import json
import re
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from playwright.sync_api import expect

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import embedded
from tests.dashboard.browser import tab_of
from tests.support.waiting import block_until

pytestmark = [pytest.mark.process, pytest.mark.slow, pytest.mark.timeout(300)]


class Reader:
    """Sends the prefilled requests, and changes only the fields that the page asks for."""

    def __init__(self, tab):
        self.page = tab.page
        self.paths = httpx.get(f"{tab.url}/openapi.json", timeout=60, trust_env=False).json()[
            "paths"
        ]
        self.ids = {}
        self.sent = set()
        self.page.goto(f"{tab.url}/docs")

    def operations(self, tag):
        return {
            operation["operationId"]: method
            for path in self.paths.values()
            for method, operation in path.items()
            if tag in operation["tags"]
        }

    def send(self, *operations):
        """Send requests that must succeed, and return the last response."""
        for operation in operations:
            anchor = operation.replace("_", "-")
            self.page.locator(f"#link-{anchor}").click()
            form = self.page.locator(f"#{anchor} api-request")
            button = form.get_by_role("button", name="TRY", exact=True)
            expect(button).to_be_visible()
            self._enter_ids(form)
            with self.page.expect_response(re.compile("/v1/(?!auth)")) as pending:
                button.click()
            response = pending.value
            assert response.ok, (operation, response.url, response.text())
            self.sent.add(operation)
        return response

    def send_reads(self, tag):
        reads = {name for name, method in self.operations(tag).items() if method == "get"}
        self.send(*sorted(reads - self.sent))

    def _enter_ids(self, form):
        body = form.locator("textarea.request-body-param-user-input")
        for name in form.locator("strong > code:first-child").all_inner_texts():
            if body.count():
                body.fill(json.dumps(json.loads(body.input_value()) | {name: self.ids[name]}))
            else:
                form.locator(f"input[data-pname='{name}']").fill(self.ids[name])


@pytest.fixture
def server():
    with embedded() as started:
        yield started


@pytest.fixture
def client(server):
    with Client(server.url) as connected:
        yield connected


@pytest.fixture
def reader(browser, server):
    """A reader who has opened the example's session."""
    with tab_of(browser, server.url) as tab:
        made = Reader(tab)
        made.ids["session"] = made.send("sessions_open").json()["session"]
        yield made


def find_a_leader(reader, client):
    """Let the page find the instance of a program that leads the example's election."""
    with (
        client.services.register("example", address="127.0.0.1", port=8000),
        client.elections.lead("example") as term,
        ThreadPoolExecutor() as pool,
    ):
        pool.submit(term.serve)
        try:
            url = f"{client.endpoint}/v1/services/example/owner?leader=example"
            block_until("the leader serves", lambda: httpx.get(url, trust_env=False).is_success)
            assert reader.send("services_owner").json()["port"] == 8000
        finally:
            term.resign()


def test_sessions_and_services(reader, server, client):
    """The example's session outlasts nine minutes of reading."""
    server.clock.advance(9 * 60)
    reader.send("sessions_keepalive", "services_register", "services_keepalive")
    find_a_leader(reader, client)
    reader.send_reads("Sessions")
    reader.send_reads("Services")
    reader.send("services_set_status", "services_deregister", "sessions_close")
    assert reader.sent == {*reader.operations("Sessions"), *reader.operations("Services")}


@pytest.mark.parametrize(
    ("tag", "acquire", "while_held", "release"),
    [("Locks", "acquire", "share", "release"), ("Elections", "campaign", "proclaim", "resign")],
)
def test_locks_and_elections(reader, server, tag, acquire, while_held, release):
    domain = tag.lower()
    if tag == "Locks":
        reader.send("locks_txn")
        reader.ids["token"] = reader.send("locks_acquire").json()["token"]
        reader.send("locks_force_release")
    reader.ids["token"] = reader.send(f"{domain}_{acquire}").json()["token"]
    changed = reader.send(f"{domain}_{while_held}").json()
    if while_held == "share":
        reader.ids["token"] = changed["token"]
    reader.send(f"{domain}_{release}")
    reader.ids["ticket"] = reader.send(f"{domain}_{acquire}_wait").json()["ticket"]
    reader.send_reads(tag)
    waiter = {"session": reader.ids["session"], "owner": "successor"}
    with httpx.Client(base_url=server.url, timeout=60, trust_env=False) as http:
        http.post(f"/v1/{domain}/example/{acquire}", json=waiter).raise_for_status()
    reader.send(f"{domain}_hand_over", f"{domain}_cancel")
    assert reader.sent >= reader.operations(tag).keys()


def request_and_reply(reader, client):
    """Let the page take each side of a request, with a program on the other side."""
    url = f"{client.endpoint}/v1/topics/example/requests"
    with ThreadPoolExecutor() as pool:
        with client.topics.serve("example") as questions:
            pool.submit(lambda: next(iter(questions)).reply("1.17"))
            reader.send("topics_request")
        with httpx.stream("GET", url, timeout=60, trust_env=False) as stream:
            answer = pool.submit(client.topics.request, "example", "EUR/USD", timeout=60)
            lines = stream.iter_lines()
            line = next(line for line in lines if '"question"' in line)
            reader.ids["question"] = json.loads(line.removeprefix("data:"))["question"]
            reader.send("topics_reply")
            assert answer.result().payload == b"1.17"


def test_topics(reader, client):
    reader.send("topics_create", "topics_publish", "topics_set_rule", "topics_signal")
    request_and_reply(reader, client)
    reader.send("consumers_set", "topics_publish_many")
    for take, finish in (("take", "complete"), ("take_wait", "settle")):
        for _ in range(2):
            client.topics.publish("orders.created", "{}")
        reader.ids["token"] = reader.send(f"consumers_{take}").json()["token"]
        reader.send(f"consumers_{finish}")
    reader.ids["ids"] = ["1.0"]  # An ID that names no dead letter is skipped.
    reader.send("consumers_replay", "consumers_drop", "consumers_rewind")
    reader.send("consumers_replay_all", "consumers_drop_all")
    reader.send_reads("Topics")
    reader.send("consumers_remove")
    client.topics.publish("example", "{}", id="later", delay=3600)
    reader.ids["id"] = "later"
    reader.send("topics_cancel", "topics_delete_rule", "topics_delete")
    assert reader.sent >= reader.operations("Topics").keys()
