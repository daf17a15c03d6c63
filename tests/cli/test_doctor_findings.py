"""``coordctl doctor`` names every application failure, in real time and with default settings."""

from __future__ import annotations

import json
import shlex
from contextlib import ExitStack

import pytest

from coordinator_sdk.sync import Client
from coordinator_sdk.testing import running_cluster
from tests.support.application_failures import EXPECTED, application_failures
from tests.support.ctl import Ctl
from tests.support.waiting import block_until

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(240)]


def reported(client: Client) -> dict[str, tuple[str, str]]:
    findings = client.cluster.findings()
    return {each.kind: (each.domain, each.name) for each in findings if each.domain}


def wait_for(client: Client, expected: dict[str, tuple[str, str]]) -> None:
    block_until(f"the findings {list(expected)}", lambda: reported(client) == expected)


def test_doctor_names_all_failures_together() -> None:
    """All members report the same, each suggested command works, and the findings clear."""
    with running_cluster() as cluster, ExitStack() as stack:
        clients = [stack.enter_context(Client(url)) for url in cluster.urls]
        ctl = Ctl(",".join(cluster.urls))
        with application_failures(*cluster.urls):
            for client in clients:
                wait_for(client, EXPECTED)
            lines = json.loads(ctl.ok("doctor", "-w", "json"))
            for kind, (_, name) in EXPECTED.items():
                [line] = [each for each in lines if each["check"] == kind.replace("_", " ")]
                assert (line["level"], repr(name) in line["found"]) == ("warn", True)
                ctl.ok(*shlex.split(line["advice"].rpartition(": coordctl ")[2]))
        for client in clients:
            wait_for(client, {})
