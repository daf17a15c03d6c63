"""The fixtures that the recipes share with the main features."""

from tests.domains.conftest import small

__all__ = ["small"]
