"""Tests of `coordinator.state.grants`."""
