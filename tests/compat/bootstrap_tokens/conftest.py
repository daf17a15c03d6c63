"""The fixtures that the tokens share with the main features."""

from tests.domains.conftest import small

__all__ = ["small"]
