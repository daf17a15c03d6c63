"""The client's connection: endpoints, retries, credentials, renewals."""
