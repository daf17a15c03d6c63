"""What one team gets back does not depend on the data of another."""
