"""The other primitives, which Curator and kazoo call recipes. Only the wiring imports them."""
