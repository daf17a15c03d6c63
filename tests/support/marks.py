"""Markers for single cases of a parametrized test; tests/README.md explains them."""

import pytest

VARIANT = (pytest.mark.nightly, pytest.mark.variant)
"""For an expensive case that repeats a test with another installer, Python, release or size."""
