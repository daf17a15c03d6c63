"""What a member's log says about requests that did not finish."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, logging
from coordinator.cli.server import log_lines
log_lines.configure("info", "text")
for error in asyncio.CancelledError("the member stopped"), asyncio.CancelledError():
    logging.getLogger("uvicorn.error").error("Exception in ASGI application", exc_info=error)
"""


@pytest.mark.medium
@pytest.mark.process
def test_only_an_unexplained_cancellation_is_logged_as_an_exception():
    command = [sys.executable, "-c", PROGRAM]
    log = subprocess.run(command, capture_output=True, text=True, check=True).stderr
    assert "a request was canceled: the member stopped\n" in log
    assert log.count("CancelledError") == 1
