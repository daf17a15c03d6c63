"""The project's shared client."""

from django.conf import settings

from coordinator_sdk.sync import Client

client = Client(settings.COORDINATOR)  # Each process connects on its first call.
