"""Asynchronous iterators and callbacks over the streams of a connection."""
