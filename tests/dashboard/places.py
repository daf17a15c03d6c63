"""Every page of the dashboard, and the page of one item of each kind in `contents`."""

from tests.dashboard.browser import WEB

PANELS = sorted(folder.name for folder in (WEB / "src" / "panels").iterdir())
PLACES: list[tuple[str, ...]] = [
    *((panel,) for panel in PANELS),
    ("services", "orders"),
    ("keys", "key", "config/billing"),
    ("keys", "hex", "ff00"),
    ("topics", "orders.created"),
    ("schedules", "reports"),
    ("locks", "nightly"),
    ("semaphores", "gpu"),
    ("jobs", "schema-7"),
    ("latches", "warm"),
    ("config", "checkout"),
]
