"""Retention rules: the limits of new topics by pattern, and the deletion of idle topics."""
