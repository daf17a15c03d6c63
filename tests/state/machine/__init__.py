"""Tests of `coordinator.state.machine`."""
