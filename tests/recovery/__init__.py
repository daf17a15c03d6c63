"""Recoveries, judged from the side of an application that keeps running."""
