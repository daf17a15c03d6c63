"""The operations that need no permission."""

ANYBODY = {
    "hello",
    "ping",
    "stream.credit",
    "stream.cancel",
    "watch.progress",
    "auth.login",
    "auth.reauthenticate",
    "auth.whoami",
}
"""What is open to somebody who has not proved to be a user."""
