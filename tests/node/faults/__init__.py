"""A member that loses its leader, its disk or its state."""
