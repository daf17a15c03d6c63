"""The long-running programs of the manual and of examples/ survive an outage."""
