"""The structs that are sent between members or stored in the log, and their codecs.

This package only describes data, and imports no other part of the server. Every struct is an array
on the wire. Fields are only ever appended; unknown trailing fields are ignored and missing ones
take their defaults, so members of two releases understand each other.
"""
