"""Support for serving clients: reads, watches, and early refusal of commands."""
