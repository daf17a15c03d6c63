"""Cluster membership: bootstrapping, joining, and adding and removing members."""
