"""The machinery that turns the asynchronous client into the synchronous one."""
