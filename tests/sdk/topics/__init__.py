"""Publishing, reading, consumer groups and signals."""
