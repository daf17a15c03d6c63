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
"""The operations that an unauthenticated caller may use."""
