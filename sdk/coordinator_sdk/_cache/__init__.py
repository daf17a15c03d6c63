"""Local copies of keys and services, in memory and on disk."""
