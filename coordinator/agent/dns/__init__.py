"""Consul's DNS interface: `zone` finds records, `messages` encodes them, `server` sends them."""
