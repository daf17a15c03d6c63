"""Starts gunicorn on a socket that accepts requests at once."""

import socket
from http.client import HTTPConnection


def gunicorn(start, *arguments):
    """Start gunicorn, and return its process and its port."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = ["--bind", f"fd://{listener.fileno()}", "--timeout=0", "--no-control-socket"]
        process = start("gunicorn", *options, *arguments, pass_fds=[listener.fileno()])
        return process, listener.getsockname()[1]


def post(port):
    """Send a request without waiting for the response."""
    connection = HTTPConnection("127.0.0.1", port)
    connection.request("POST", "/invoices")
    return connection


def status_of(connection):
    """Wait for the response, and return its status."""
    with connection.getresponse() as response:
        response.read()
    connection.close()
    return response.status
