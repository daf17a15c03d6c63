"""The SDK at the lowest versions that its package declares."""
