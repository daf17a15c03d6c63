"""Downloading a backup into a file."""
