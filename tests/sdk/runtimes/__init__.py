"""The SDK under the runtimes that applications use."""
