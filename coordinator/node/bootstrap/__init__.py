"""The first start of a member: it finds the others, and creates or joins a cluster."""
