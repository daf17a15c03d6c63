"""The domains' pages in the manual."""

_PAGES = {
    "services": "building/services",
    "locks": "building/locks",
    "elections": "building/locks",
    "topics": "building/topics",
    "publishing": "building/topics",
    "consumers": "building/consumers",
    "limits": "extras/rate-limits",
    "discovery": "extras/cluster-bootstrap",
}


def page_name(domain: str) -> str:
    """Return the path of a domain's page in ``docs``, without the extension."""
    return _PAGES.get(domain, f"extras/{domain}")
