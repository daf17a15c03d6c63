"""Example programs, including an order system and a three-member local cluster."""
