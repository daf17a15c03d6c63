"""Tests of adding and removing namespaces."""
