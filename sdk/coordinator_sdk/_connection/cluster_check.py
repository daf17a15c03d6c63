"""Ask a plain-text address for its cluster, before it is sent a credential.

A URL that a member advertises can lead to another program from the client's machine, as a loopback
address does behind a tunnel. Every frame of a member names its cluster, even a refusal. The
question does not name the expected cluster, so the answer cannot be an echo.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from ..errors import ClusterMismatch, ConnectionLost
from ..protocol.cluster import Hello
from ..protocol.codec import DECODE_ERRORS, MSGPACK

if TYPE_CHECKING:
    from .websocket import WebSocket

_QUESTION: Final = MSGPACK.encode_requests(0, [(2**52 + 2, Hello(version=0))])
"""Every member refuses this greeting at once, and changes nothing. No call has its id."""


async def check_cluster(socket: WebSocket, cluster: int) -> None:
    """Return once the other end of an open socket has shown that it belongs to a cluster.

    Raises:
        ClusterMismatch: It belongs to another cluster.
        ConnectionLost: It is not a member of any cluster, or the connection broke.
    """
    answer: asyncio.Future[int] = asyncio.get_running_loop().create_future()

    def receive(data: memoryview | bytes) -> None:
        try:
            header, _ = MSGPACK.decode_frame(data)
        except DECODE_ERRORS as error:
            raise ConnectionLost(f"the server sent invalid data: {error}") from None
        if not answer.done():
            answer.set_result(header.cluster)

    on_message, socket.on_message = socket.on_message, receive
    socket.send(_QUESTION)
    outcomes: list[asyncio.Future[Any]] = [answer, socket.lost]
    await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
    socket.on_message = on_message
    if not answer.done():
        raise socket.lost.result()
    if not answer.result():
        raise ConnectionLost("the member has not joined a cluster yet")
    if answer.result() != cluster:
        raise ClusterMismatch(
            f"{socket.endpoint.url} belongs to cluster {answer.result():016x}, but this client "
            f"belongs to {cluster:016x}",
            cluster=f"{answer.result():016x}",
        )
