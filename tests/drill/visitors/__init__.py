"""Costly requests from anonymous callers and visitors, beside a client that holds locks."""
