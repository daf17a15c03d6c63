"""A member's self-monitoring: current findings, the last hour's events, and metrics."""
