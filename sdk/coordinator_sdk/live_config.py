"""The import path of `LiveConfig`, which is implemented in the `config` package."""

from .config._live import LiveConfig
from .config._live import T as T
from .config._live import unreadable as unreadable

__all__ = ["LiveConfig"]
