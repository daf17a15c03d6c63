"""Tests of messages under a quota."""
