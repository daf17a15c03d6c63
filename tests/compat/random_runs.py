"""The size and the seeds of the random comparison with etcd, which the manual quotes."""

from __future__ import annotations

REQUESTS = 2000
SEEDS = (1, 2, 4, 6, 7)
"""Left out are those whose transactions end an etcd with a panic."""
