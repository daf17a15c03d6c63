"""Helpers that the tests of several folders share.

A helper that serves one folder is a plain module in that folder. This file imports nothing, because
some modules also run where only the SDK, or a released server, can be imported.
"""
