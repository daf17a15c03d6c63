"""Tests of `coordinator.server.http`."""
