"""The ``namespace`` and ``quota`` commands."""

import json
import os
import pty
import subprocess

import pytest

from tests.support.ctl import Ctl, environment

pytestmark = [pytest.mark.medium, pytest.mark.process]


def test_a_team_is_added_shown_and_removed(ctl: Ctl) -> None:
    """Sizes take units, omitted limits stay, and a removal needs a confirmation."""
    added = json.loads(ctl.ok("namespace", "add", "shop", "--max-bytes", "100MiB", "-w", "json"))
    assert (added["changed"], added["prefix"]) == (True, "shop/")
    assert added["roles"] == ["shop-app", "shop-read", "shop-operator"]
    assert "0 B of 100 MiB" in ctl.ok("namespace", "add", "shop", "--max-objects", "1")
    ctl.ok("put", "shop/a", "1")
    row = ctl.ok("namespace", "ls", "shop").splitlines()[1]
    assert all(cell in row for cell in ("of 100 MiB", "1 of 1", "keys", "full"))
    assert ctl.ok("namespace", "show", "shop").splitlines()[-1].startswith("keys ")
    refused = ctl.run("namespace", "rm", "shop", stdin="shop\n")
    assert (refused.returncode, "--force" in refused.stderr) == (128, True)
    assert ctl.ok("namespace", "rm", "shop", "--force") == "namespace shop removed\n"
    assert ctl.ok("get", "shop/a") == ""
    assert ctl.ok("namespace", "rm", "shop", "--force") == "namespace shop does not exist\n"


def test_quotas_are_set_listed_and_removed(ctl: Ctl) -> None:
    """A quota belongs to a namespace or to a key prefix."""
    assert ctl.ok("quota", "set", "pay", "--max-bytes", "1KiB") == "quota of namespace pay set\n"
    ctl.ok("quota", "set", "--prefix", "cache/", "--max-objects", "5")
    listed = json.loads(ctl.ok("quota", "ls", "-w", "json"))
    limits = {(each["namespace"], each["prefix"], each["max_bytes"]) for each in listed}
    assert {("pay", "", 1024), ("", "cache/", 0)} <= limits
    assert ctl.ok("quota", "rm", "--prefix", "cache/") == "quota of prefix cache/ removed\n"
    for words in (("set", "pay"), ("rm",), ("set", "pay", "--max-bytes", "much")):
        assert ctl.run("quota", *words).returncode in (1, 128)


def test_a_quota_that_raises_the_alert_is_marked(ctl: Ctl) -> None:
    """The alert sends the operator to this listing."""
    ctl.ok("quota", "set", "--prefix", "near/", "--max-bytes", "1000")
    ctl.ok("put", "near/a", "x" * 700)
    [row] = [row for row in ctl.ok("quota", "ls").splitlines() if "near/" in row]
    assert row.endswith("nearly full")


@pytest.mark.slow
@pytest.mark.parametrize(("typed", "status"), [("y", 1), ("asked", 0)])
def test_a_terminal_is_asked_for_the_name(ctl: Ctl, typed: str, status: int) -> None:
    """Only the name itself confirms the removal."""
    ctl.ok("namespace", "add", "asked")
    keyboard, terminal = pty.openpty()
    try:
        os.write(keyboard, f"{typed}\n".encode())
        command, variables = ctl.command("namespace", "rm", "asked"), environment(ctl.endpoint)
        done = subprocess.run(
            command, env=variables, stdin=terminal, capture_output=True, timeout=60
        )
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert (done.returncode, b"asked-operator" in done.stderr) == (status, True)
    assert ("asked" in ctl.ok("namespace", "ls")) == bool(status)
