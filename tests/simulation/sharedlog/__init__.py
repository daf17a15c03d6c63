"""Simulates a cluster of replicas on a shared log, in virtual time and from one seed."""
