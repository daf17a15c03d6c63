"""Faults that last for a ``with`` block. Without the block, a test would pass with no fault."""

from __future__ import annotations

import contextlib
import functools
import sys
from typing import TYPE_CHECKING, ParamSpec

from .._base.unused_warnings import WarnsIfUnused, set_creation_site

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

P = ParamSpec("P")


class _UnusedFault(WarnsIfUnused):
    def _unused_warning(self) -> str:
        return "this fault had no effect: it lasts only for the duration of a `with` block"


def fault_block(
    function: Callable[P, Iterator[None]],
) -> Callable[P, contextlib._GeneratorContextManager[None]]:
    """Like `contextlib.contextmanager`, but warn if the result is dropped without being entered."""

    @functools.wraps(function)
    def make(*args: P.args, **kwargs: P.kwargs) -> contextlib._GeneratorContextManager[None]:
        unused = set_creation_site(_UnusedFault(), sys._getframe(1), is_sync=False)

        @contextlib.contextmanager
        def block() -> Iterator[None]:
            unused._creation_site = None
            yield from function(*args, **kwargs)

        return block()

    return make
