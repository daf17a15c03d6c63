"""Rate limits: how much all clients together may use of something in a given time."""
