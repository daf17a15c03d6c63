"""Credentials: passwords, tokens, API keys, signing keys, and the limit on failed logins."""
