"""What the parts of a client share: base classes, arguments, timeouts and paging."""
