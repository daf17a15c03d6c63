"""Tests of the life cycle that all background work shares."""
