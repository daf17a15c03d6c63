"""The client without await: threads, signals and forks."""
