"""Tests of `coordinator.state`."""
