"""Service instances: registering, checking and draining one's own, and calling others."""
