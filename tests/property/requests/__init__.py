"""A stateful property test: generated valid requests of every operation, against a real member."""
