"""Forming a cluster, and changing its members."""
