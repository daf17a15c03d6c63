"""Semaphores: permits that several owners share, fair and fenced."""
