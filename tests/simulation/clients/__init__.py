"""The simulated clients' workloads for each domain."""
