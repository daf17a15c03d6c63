"""What the last release's manual shows, and this release changes on purpose."""

BREAKS: dict[str, str] = {}
"""For a pattern of the differences that `surface.py` finds, the anchor of its upgrade step in the
upgrade notes. Empty this table after each release."""
