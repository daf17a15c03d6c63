"""Sessions as the state machine applies them."""
