"""What members send to each other."""
