"""The soak's measure of allocated memory sees small and large objects come and go."""

import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

from tests.drill.production import allocated

PROGRAM = """
import select, sys, allocated

allocated.install()
while True:  # Like a member, it wakes regularly, and so runs the handler of any signal.
    if select.select([sys.stdin], [], [], 0.01)[0]:
        kept = eval(sys.stdin.readline() or "sys.exit()")
        print(flush=True)
"""


@pytest.mark.process
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="mallinfo2 needs glibc")
def test_allocated_bytes_follow_the_live_objects(tmp_path: Path) -> None:
    environment = os.environ | {"STATE_DIRECTORY": str(tmp_path)}
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM],
        cwd=Path(allocated.__file__).parent,
        env=environment,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:

        def megabytes_with(expression: str) -> float:
            print(expression, file=process.stdin, flush=True)
            process.stdout.readline()
            return allocated.allocated_bytes(process.pid, tmp_path) / 1e6

        idle = megabytes_with("None")
        assert 10 < megabytes_with("[bytes(100) for _ in range(100_000)]") - idle < 20
        assert 29 < megabytes_with("bytes(30_000_000)") - idle < 31
        assert abs(megabytes_with("None") - idle) < 1
