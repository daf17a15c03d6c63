"""The files and folders that every domain has."""

from tests.support.reference_pages import page_name

NOT_LISTED = {"discovery"}
"""Domains that nobody can list: whoever knows a token may use it."""
MAIN_FEATURES = ("services", "locks", "elections", "topics")
_FOLDERS = {
    **{name: f"domains/{name}" for name in MAIN_FEATURES},
    "discovery": "compat/bootstrap_tokens",
    "limits": "recipes/rate_limits",
}


def folder_of(name: str) -> str:
    """Return the folder of a domain, below ``coordinator`` and below ``tests``."""
    return _FOLDERS.get(name, f"recipes/{name}")


def parts(name: str) -> list[str]:
    """Return the files and folders that a domain of this name consists of."""
    folder = folder_of(name)
    return [
        f"coordinator/{folder}/__init__.py",
        f"coordinator/{folder}/model.py",
        f"coordinator/{folder}/commands.py",
        f"coordinator/{folder}/api.py",
        f"sdk/coordinator_sdk/{name}.py",
        f"sdk/coordinator_sdk/protocol/{name}.py",
        f"tests/{folder}/",
        f"docs/{page_name(name)}.md",
        *([] if name in NOT_LISTED else [f"dashboards/web/src/panels/{name}/panel.ts"]),
    ]
