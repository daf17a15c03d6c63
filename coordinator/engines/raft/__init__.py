"""The engine with which the members replicate the log themselves."""
