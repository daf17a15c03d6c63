"""HTTP calls by service name: the rules that httpx's transports and the requests adapter share."""
