"""The replicated state: everything that all members agree on. Pure."""
