"""Tests of `coordinator.server.websocket`."""
