"""Sends, receives and installs snapshots of the state, and restores backups."""
