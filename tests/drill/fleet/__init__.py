"""A fleet of clients on three members, shared by the fleet drill and the fleet benchmark."""
