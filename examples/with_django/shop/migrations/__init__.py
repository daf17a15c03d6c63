"""The shop's database migrations."""
