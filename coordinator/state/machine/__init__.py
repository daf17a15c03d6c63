"""The state machine, which applies committed entries to the state. Pure."""
