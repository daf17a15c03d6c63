"""Tests of quotas and usage."""
