"""Configuration documents, and their conversion to a program's types."""
