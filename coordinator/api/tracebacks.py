"""Frees the frames of an error that has been reported to a client.

A traceback refers to every frame that the error has passed. If one of them refers to the error, for
example through a future or a connection, they form a cycle, which keeps the whole request alive.
"""

from __future__ import annotations


def drop_tracebacks(error: BaseException) -> None:
    """Remove an error's traceback, and the errors that led to it; log it first if necessary."""
    causes = error.__cause__, error.__context__
    error.__traceback__ = error.__cause__ = error.__context__ = None
    for cause in causes:
        if cause is not None:
            drop_tracebacks(cause)
