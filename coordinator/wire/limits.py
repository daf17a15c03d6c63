"""Size limits of a shared log, which both the settings and the engines enforce."""

from typing import Final

BATCH_BYTES_MAX: Final = 1 << 20
"""Largest size of a batch."""
COMMAND_BYTES_MAX: Final = BATCH_BYTES_MAX - (128 << 10)
"""Limit on a batch's commands together, and so on a single one; the rest is for other fields."""
