"""Consul's HTTP API: the server, the checks of every request, the routes and their JSON."""
