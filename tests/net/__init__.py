"""Tests of `coordinator.net`."""
