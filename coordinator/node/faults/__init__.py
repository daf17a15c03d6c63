"""Detects and handles failures of the leader, of the disk, and of a member's own state."""
