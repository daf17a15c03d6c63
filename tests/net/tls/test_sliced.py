"""Output over TLS is counted, stays in order, and outlasts a close, on both event loops."""

import asyncio
import logging
import random
import socket
from contextlib import asynccontextmanager

import pytest
import uvloop

from coordinator.cli.server import log_lines
from coordinator.net.delivery import lag_of
from coordinator.net.tls.sliced import HIGH_BYTES, SLICE_BYTES, SlicedTransport
from tests.net.tls.listening import listening
from tests.support.waiting import until

pytestmark = [
    pytest.mark.medium,
    pytest.mark.parametrize("run", [asyncio.run, uvloop.run], ids=["asyncio", "uvloop"]),
]

DATA = random.Random(1).randbytes(4_000_000)


class Sender(asyncio.Protocol):
    transport = None

    def __init__(self):
        self.events = []

    def connection_made(self, transport):
        transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)
        self.transport = transport

    def pause_writing(self):
        self.events.append("paused")

    def resume_writing(self):
        self.events.append("resumed")

    def connection_lost(self, exc):
        self.events.append("lost")


@asynccontextmanager
async def connected(folder):
    sender = Sender()
    async with listening(folder) as port:
        port.listener.make = lambda: SlicedTransport(sender)
        reader, writer = await port.dial(port.context())
        await until(lambda: sender.transport)
        try:
            yield sender, reader
        finally:
            writer.transport.abort()
            await until(lambda: "lost" in sender.events)
            assert sender.transport.is_closing()


def test_one_large_write_is_counted_and_pauses_the_protocol(tmp_path, run):
    async def scene():
        async with connected(tmp_path) as (sender, reader):
            sender.transport.write(DATA)
            assert sender.transport.get_write_buffer_size() > len(DATA) * 3 // 4
            assert sender.events == ["paused"]
            assert await reader.readexactly(len(DATA)) == DATA
            assert sender.events == ["paused", "resumed"]
            assert sender.transport.get_write_buffer_size() == 0

    run(scene())


@pytest.mark.parametrize(("behind", "events"), [(100, []), (2 * HIGH_BYTES, ["paused"])])
def test_only_the_output_behind_a_large_message_pauses_the_protocol(tmp_path, run, behind, events):
    async def scene():
        async with connected(tmp_path) as (sender, reader):
            sender.transport.write_message([DATA])
            sender.transport.write_message([DATA[:behind]])
            assert sender.transport.get_write_buffer_size() > len(DATA) * 3 // 4
            assert sender.events == events
            assert await reader.readexactly(len(DATA) + behind) == DATA + DATA[:behind]
            assert sender.events[-1] == "resumed"
            sender.transport.write(DATA[: len(DATA) * 3 // 4])
            assert sender.events[-1] == "paused"

    run(scene())


@pytest.mark.parametrize("seed", range(3))
def test_all_bytes_arrive_in_order_before_the_close(tmp_path, run, seed):
    draw = random.Random(seed)
    sizes = (0, 1, 100, SLICE_BYTES, SLICE_BYTES + 1, HIGH_BYTES, 300_000)

    async def scene():
        async with connected(tmp_path) as (sender, reader):
            reading = asyncio.create_task(reader.read())
            sent = 0
            while sent < len(DATA) // 2:
                size = draw.choice(sizes)
                sender.transport.write(DATA[sent : sent + size])
                sent += size
                if draw.random() < 0.3:
                    await asyncio.sleep(0)
            sender.transport.writelines((DATA[sent:-1], DATA[-1:]))
            sender.transport.close()
            assert sender.transport.is_closing()
            sender.transport.write(b"too late")
            assert await reading == DATA

    run(scene())


def test_a_closing_connection_waits_only_for_a_client_that_reads(tmp_path, run):
    async def scene():
        async with connected(tmp_path) as (sender, reader):
            transport = sender.transport
            transport.write(DATA)
            transport.close()
            lag = lag_of(transport)
            await reader.readexactly(1_000_000)
            transport._await_reader(lag)
            await reader.readexactly(1_500_000)
            assert "lost" not in sender.events
            transport._await_reader(-len(DATA) * 2)
            await until(lambda: "lost" in sender.events)

    run(scene())


def test_a_member_does_not_log_output_for_a_client_that_has_left(
    tmp_path, run, monkeypatch, capsys
):
    """The client leaves while the kernel takes no more output for it, as after a partition."""

    def dial_without_reading(port):
        client = socket.socket()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.connect(("127.0.0.1", port.port))
        return port.context().wrap_socket(client, server_hostname="127.0.0.1")

    async def scene():
        sender = Sender()
        async with listening(tmp_path) as port:
            port.listener.make = lambda: SlicedTransport(sender)
            with await asyncio.to_thread(dial_without_reading, port) as client:
                await until(lambda: sender.transport)
                transport = sender.transport
                own_socket = transport.get_extra_info("socket")
                own_socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
                transport.write(DATA[: HIGH_BYTES * 3 // 4])  # This is too little to pause TLS.
                client.shutdown(socket.SHUT_WR)
                await until(lambda: transport.write(b"news") or warnings or transport.is_closing())
                transport.abort()
            await until(lambda: "lost" in sender.events)

    warnings = []
    filters = [lambda record: warnings.append(record) or True]
    monkeypatch.setattr(logging.getLogger("asyncio"), "filters", filters)
    monkeypatch.setattr(logging.getLogger(), "handlers", [])
    log_lines.configure("warning", "text")
    run(scene())
    assert capsys.readouterr().err == ""
