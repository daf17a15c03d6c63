"""Repeats work with ever new names, and checks that the process that does it stops growing."""
