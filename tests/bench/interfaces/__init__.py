"""The CPU time of every operation and of streams, through every interface."""
