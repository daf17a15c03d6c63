"""The import path of `Share` and `OwnParts`, which are implemented in the `groups` package."""

from .groups._shares import RETRY_SECONDS, OwnParts, Share
from .groups._shares import division as division

__all__ = ["OwnParts", "Share"]

# Names of earlier releases, which programs may still use.
AGAIN_SECONDS = RETRY_SECONDS
