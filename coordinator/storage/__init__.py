"""This member's data on disk: the log, the state database, snapshots and backups.

May import `config`, `metrics` and everything below them. Only this package imports SQLAlchemy.
"""
