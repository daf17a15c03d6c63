"""Example programs: a small order system, and a cluster on one machine."""
