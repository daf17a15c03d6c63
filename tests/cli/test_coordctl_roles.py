"""A quick test of the commands for users and roles; test_coordctl_auth.py has the others."""

import json

import pytest

from coordinator_sdk.testing import CoordinatorProcess
from tests.support.ctl import Ctl

pytestmark = pytest.mark.process


def test_a_user_is_given_a_role(server: CoordinatorProcess) -> None:
    for command in (
        "role add readers",
        "user add ann --no-password",
        "user grant-role ann readers",
        "user get ann -w json",
    ):
        done = Ctl(server.url).run(*command.split())
        assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["roles"] == ["readers"]
