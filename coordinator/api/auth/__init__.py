"""Authentication and authorization of requests: credentials, logins, origins, open streams."""
