"""The project's shared client."""

from coordinator_sdk.sync import Client

client = Client()  # Each process connects on its first call.
