"""What the parts of a client share on top of the connection: base classes, paging, releasing."""
