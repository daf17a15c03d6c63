"""Jobs: work that one process of many does, once, while the others wait for its outcome."""
