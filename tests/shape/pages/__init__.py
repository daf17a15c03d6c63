"""The names and figures in the manual match the code."""
