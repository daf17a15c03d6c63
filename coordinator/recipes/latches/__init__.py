"""Latches: gates that open once, when all have arrived."""
