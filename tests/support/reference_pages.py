"""The names of the domains' pages in the reference."""

_RENAMED = {"limits": "rate-limits", "discovery": "cluster-bootstrap", "publishing": "topics"}


def page_name(domain: str) -> str:
    """Return the name of a domain's page in ``docs/reference``, without the extension."""
    return _RENAMED.get(domain, domain)
