"""The mutations. Each takes a product function, and returns a faulty version of it."""
