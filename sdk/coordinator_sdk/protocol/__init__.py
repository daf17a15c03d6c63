"""The contract between servers and clients: frames, operations, results.

Pure: no I/O, no clock. The server and the SDK both import it, so that it is defined only once.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    REQUESTS: tuple[type[Any], ...]
    """Every operation a client may send."""


def __getattr__(name: str) -> Any:
    """Collect `REQUESTS` on first use (PEP 562), as that imports every module of the package."""
    if name != "REQUESTS":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from pkgutil import iter_modules

    from .requests import tagged_requests

    for module in iter_modules(__path__):
        import_module(f".{module.name}", __name__)
    globals()[name] = requests = tuple(tagged_requests())
    return requests
