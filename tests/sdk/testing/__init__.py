"""What the SDK offers to its users' tests."""
