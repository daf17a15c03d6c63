"""The connection to the cluster: `connection` does the I/O, `conversation` keeps the state."""
