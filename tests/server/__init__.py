"""Tests of `coordinator.server`."""
