"""Tests each tool of an operator beside a member in each state."""
