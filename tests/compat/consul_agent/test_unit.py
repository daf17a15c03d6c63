"""The stop command of the agent's systemd unit tells a shutdown of the host from a restart."""

import os
import re
import shlex
import signal
import subprocess
from pathlib import Path

import pytest

UNIT = (Path(__file__).parents[3] / "deploy/systemd/coordinator-agent.service").read_text()


@pytest.mark.parametrize(
    ("state", "first_signal"),
    [("stopping", signal.SIGUSR1), ("running", signal.SIGTERM), ("degraded", signal.SIGTERM)],
)
def test_only_a_shutdown_makes_the_agent_leave(tmp_path, state, first_signal):
    """Like the real one, this systemctl fails in every state but `running`."""
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f"#!/bin/sh\necho {state}\n[ {state} = running ]\n")
    systemctl.chmod(0o755)
    [line] = re.findall(r"^ExecStop=[-+]*(.*)", UNIT, re.MULTILINE)
    with subprocess.Popen(["sleep", "60"]) as agent:
        variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "MAINPID": str(agent.pid)}
        try:
            subprocess.run(shlex.split(line.replace("$$", "$")), env=variables, check=True)
        finally:
            agent.terminate()
    assert agent.returncode == -first_signal
