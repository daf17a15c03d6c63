"""The SDK's source of identifiers and jitter."""

import random
from typing import Final

generator: Final = random.SystemRandom()
"""It has no state, so replicas draw different values even if they are seeded alike or forked."""
