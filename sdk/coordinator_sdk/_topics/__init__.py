"""Publishing messages, and consuming them in a group."""
