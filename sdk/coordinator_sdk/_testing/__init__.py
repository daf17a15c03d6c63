"""The implementation of `coordinator_sdk.testing` and of the pytest plugin."""
