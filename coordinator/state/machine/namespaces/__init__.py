"""Namespaces as a whole: setting one up for a team, and removing one with its contents. Pure."""
