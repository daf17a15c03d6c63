"""The agent with programs made for Consul, and compared with a real Consul."""
