"""Locks, permits, leaderships, jobs and shares."""
