"""A member checks its memory limit, collects garbage while it starts, and reuses its heap."""

import platform
import subprocess
import sys
from pathlib import Path

import pytest

from coordinator.cli.server.memory_limit import warn_if_too_low

LOW, HIGH = 300 << 20, 1 << 62
V1, V2 = "4:memory:/a/b\n0::/\n", "0::/a/b\n"

STARTUP = """
import weakref
from coordinator.cli import serve
from coordinator.config import Config

class Attempt:
    def __init__(self):
        self.cycle = self

async def retry(*_):
    attempts = [weakref.ref(Attempt()) for _ in range(10_000)]
    print(attempts[0]() is None)

serve._run = retry
serve.memory_limit.warn_if_too_low = print
serve.serve(Config(quota_backend_bytes=1234567))
"""

LARGE_BLOCKS = """
import resource
from coordinator.cli import serve

def page_faults():
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt

serve._tune_allocator()
small_blocks = [b"x" * size for size in [4096] * 8192]
del small_blocks  # The heap has now grown and shrunk, as it does in a member.
for size in [512 << 10] * 2:
    before = page_faults()
    block = b"x" * size
    del block
print(page_faults() - before)
"""


@pytest.mark.parametrize(
    ("groups", "root", "files", "warns"),
    [
        (V2, "/", {"a/b/memory.max": LOW, "a/memory.max": HIGH}, True),
        (V2, "/", {"a/b/memory.max": "max", "a/memory.max": LOW}, True),
        (V2, "/", {"a/b/memory.max": "max", "a/sibling/memory.max": LOW}, False),
        ("0::/\n", "/", {"memory.max": LOW}, True),
        (V1, "/", {"a/b/memory.limit_in_bytes": HIGH}, False),
        (V1, "/", {"a/b/memory.limit_in_bytes": HIGH, "a/memory.limit_in_bytes": LOW}, True),
        (V1, "/a/b", {"memory.limit_in_bytes": LOW}, True),
        (V1, "/a/b", {"memory.stat": f"rss 1\nhierarchical_memory_limit {LOW}"}, True),
        (V1, "/other", {"memory.limit_in_bytes": LOW}, False),
        ("", "/", {}, False),
    ],
)
def test_the_lowest_limit_counts(
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    groups: str,
    root: str,
    files: dict[str, object],
    warns: bool,
) -> None:
    """Both versions of control groups are read, with their parents, on hosts and in containers."""
    kind = "cgroup" if groups == V1 else "cgroup2"
    if groups:
        (tmp_path / "cgroup").write_text(groups)
        (tmp_path / "mountinfo").write_text(rf"4 3 0:3 {root} {tmp_path}/c\040g rw - {kind} x rw")
    for name, content in files.items():
        file = tmp_path / "c g" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{content}\n")
    warn_if_too_low(1 << 20, tmp_path)
    assert not caplog.records
    warn_if_too_low(2 << 30, tmp_path)
    assert len(caplog.records) == warns


@pytest.mark.medium
def test_startup_checks_the_limit_and_collects_garbage() -> None:
    """Failed connection attempts leave cycles, which must not accumulate until startup ends."""
    printed = subprocess.check_output([sys.executable, "-c", STARTUP], text=True, timeout=60)
    assert printed.split() == ["1234567", "True"]


@pytest.mark.medium
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs the allocator of glibc")
def test_a_large_block_reuses_the_pages_of_the_previous_one() -> None:
    """Without spare room in the heap, each of these blocks causes 128 page faults."""
    assert int(subprocess.check_output([sys.executable, "-c", LARGE_BLOCKS], timeout=60)) < 32
