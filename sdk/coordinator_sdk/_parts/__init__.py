"""What the features share on top of the connection: base classes, lists, streams and retries."""
