"""A TLS read allocates memory for one record, however much the event loop asks for."""

import random
import ssl
import tracemalloc

import pytest

from coordinator.net.tls.contexts import client_context, server_context
from coordinator_sdk import TLS, Client
from tests.net.tls.authority import Authority, agree

RECORD_BYTES = 16 * 1024
LOOP_READ_BYTES = 256 * 1024


@pytest.fixture(params=["accepting member", "dialing member", "SDK"])
def ends(request, tmp_path):
    """The writing and the reading end of a connection."""
    authority = Authority(tmp_path)
    port = authority.port("peer", authority.issue("one"))
    if request.param == "SDK":
        tls = TLS(authority.file, port.cert_file, port.key_file)
        return agree(server_context(port), tls.context())
    server, client = agree(server_context(port), client_context(port))
    return (server, client) if request.param == "dialing member" else (client, server)


def test_a_small_message_needs_no_large_block(ends):
    writer, reader = ends
    writer.write(b"ping")
    tracemalloc.start()
    try:
        assert reader.read(LOOP_READ_BYTES) == b"ping"
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 4 * RECORD_BYTES


def test_a_large_message_arrives_whole(ends):
    writer, reader = ends
    records = [random.Random(number).randbytes(RECORD_BYTES) for number in range(40)]
    unsent = b"".join(records)
    while unsent:
        unsent = unsent[writer.write(unsent) :]
    buffer = bytearray(LOOP_READ_BYTES)
    assert buffer[: reader.read(len(buffer), buffer)] == records[0]
    assert [reader.read(LOOP_READ_BYTES) for _ in records[1:]] == records[1:]


def test_a_context_of_the_application_keeps_its_reader():
    own = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    class OwnTls(TLS):
        def context(self):
            return own

    link = Client("https://127.0.0.1:1", tls=OwnTls())._connection
    assert link.tls_contexts.context(link.endpoint) is own
    assert own.sslobject_class is ssl.SSLObject


def test_a_default_that_the_application_changed_stays(monkeypatch):
    class Traced(ssl.SSLObject):
        pass

    monkeypatch.setattr(ssl.SSLContext, "sslobject_class", Traced)
    assert TLS().context().sslobject_class is Traced
