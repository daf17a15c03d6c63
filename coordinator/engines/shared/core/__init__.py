"""Replication over a log that another system keeps, without a leader. Pure."""
