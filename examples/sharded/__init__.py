"""A sharded FastAPI service and its caller."""
