"""The version of the SDK, in one place; the build reads it from here."""

__version__ = "0.16.0"
