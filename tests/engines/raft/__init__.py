"""Tests of `coordinator.engines.raft`."""
