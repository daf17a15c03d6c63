"""Sessions: leases with a record of their client. Locks and instances end with them. Pure."""
