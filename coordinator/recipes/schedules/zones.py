"""Load time zones from the ``tzdata`` package, so that all members have the same rules.

`zoneinfo` alone prefers the host's files, however old they are.
"""

from functools import lru_cache
from importlib.resources import files
from zoneinfo import ZoneInfo


@lru_cache(maxsize=1024)
def packaged_zone(name: str) -> ZoneInfo:
    """Return a zone; it raises as `zoneinfo.ZoneInfo` does."""
    zone = ZoneInfo.no_cache(name)  # This also rejects names that leave the database.
    packaged = files("tzdata") / "zoneinfo" / name
    if not packaged.is_file():  # A stored schedule may name a zone that only the host has.
        return zone
    with packaged.open("rb") as file:
        return ZoneInfo.from_file(file, key=name)
