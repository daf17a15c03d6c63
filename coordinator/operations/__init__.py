"""The operations that belong to no domain: keys, sessions, watches, cluster, users."""
