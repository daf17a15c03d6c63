"""Figures of the promises that the tests apply and docs/guarantees.md states."""

from __future__ import annotations

EXPIRY_LATE_SECONDS = 1.0
"""How much longer than its TTL a lease may live that is not renewed."""


CLOCKS_DIFFER = 0.05
"""How much slower the clock of a holder may run than that of the leader."""
SHORTEST_TTL = 2.0
"""From which TTL on an outage of a third of it is harmless."""
