"""Limits and quotas of connections, requests and sessions."""
