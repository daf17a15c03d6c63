"""Tests of `coordinator.engines.contract`."""
