"""What the simulated clients of each domain do."""
