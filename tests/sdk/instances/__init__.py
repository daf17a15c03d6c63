"""Registering instances, checking their health, and calling them."""
