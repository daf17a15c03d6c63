"""Tests of the Raft core: its rules, known pitfalls, and searches for unsafe schedules."""
