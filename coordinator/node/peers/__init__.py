"""Traffic between members: forwarded commands and renewals, signals, and status."""
