"""The files and folders that every domain has."""

from tests.support.reference_pages import page_name

NOT_LISTED = {"discovery"}
"""Domains that nobody can list: whoever knows a token may use it."""


def parts(name: str) -> list[str]:
    """Return the files and folders that a domain of this name consists of."""
    return [
        f"coordinator/domains/{name}/__init__.py",
        f"coordinator/domains/{name}/model.py",
        f"coordinator/domains/{name}/commands.py",
        f"coordinator/domains/{name}/api.py",
        f"sdk/coordinator_sdk/{name}.py",
        f"sdk/coordinator_sdk/protocol/{name}.py",
        f"tests/domains/{name}/",
        f"docs/{page_name(name)}.md",
        *([] if name in NOT_LISTED else [f"dashboards/web/src/panels/{name}/panel.ts"]),
    ]
