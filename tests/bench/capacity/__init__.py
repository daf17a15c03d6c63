"""The memory and disk space that a member needs for its data."""
