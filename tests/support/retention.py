"""Settings for the housekeeping of a leader."""

from coordinator.config import Config
from coordinator.config.values import HOUR_MS

QUOTA = 2 << 30


def retention(
    age_ms: int = HOUR_MS, revisions: int = 0, history_bytes: int = 512 << 20, quota: int = QUOTA
) -> Config:
    """Return settings with a quota and limits on the history; 0 means no limit."""
    return Config(
        auto_compaction_mode="revision" if revisions else "periodic",
        auto_compaction_retention=str(revisions) if revisions else f"{age_ms}ms",
        history_bytes=history_bytes,
        quota_backend_bytes=quota,
    )
