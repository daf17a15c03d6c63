"""Runs one member: connects its replica to the disk, the clocks, its peers and its callers."""
