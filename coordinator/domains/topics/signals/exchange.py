"""Routes signals and requests within one member, and to and from the other members.

A *server* here is a client that answers the requests of a topic.
What clients send in one turn of the loop is forwarded together, over the existing peer links.
Signals go to all members; a request goes to one after the other, until one takes it.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from coordinator.domains.topics import model
from coordinator.domains.topics.signals.between_members import (
    Abandoned,
    Answered,
    Declined,
    PassedRequest,
    PassedSignals,
    Presence,
    decode,
    encode,
)
from coordinator.domains.topics.signals.listeners import Listeners, batches_of
from coordinator.domains.topics.signals.requests import (
    Requests,
    parse_question_name,
    question_name,
)
from coordinator.domains.topics.signals.servers import Servers
from coordinator.metrics import by_label
from coordinator_sdk.protocol.signals import SignalSend, TopicQuestion, TopicReply, TopicSignal

if TYPE_CHECKING:
    from collections.abc import Iterator

    from coordinator.metrics import Metrics
    from coordinator.node.node import Node

PART_BYTES: Final = 4 << 20
"""More data than this for one member is split; a single signal, request or answer never is."""


class Exchange:
    """Delivers signals to listeners, and requests to servers, at whichever member they are.

    Args:
        node: This member.

    Attributes:
        requests: The open requests of this member's clients.
        sent: How many signals this member's clients have sent.
        unsent: How many signals could not be forwarded, counted once per member.
    """

    def __init__(self, node: Node) -> None:
        loop = asyncio.get_running_loop()
        self._own = node.member_id
        self._node = node
        self._cluster = node.cluster
        self._relay = node.cluster.relay
        self._loop = loop
        self._listeners: dict[str, Listeners] = {}
        self._servers: dict[str, Servers] = {}
        self._present: set[int] = set()
        """The members that have announced their `Presence`."""
        self._signals: dict[str, list[TopicSignal]] = {}
        """This turn's signals for all other members, by namespace."""
        self._items: dict[int, list[Any]] = {}
        """This turn's messages for single members, by member."""
        self._is_flushing = False
        self.sent = self.unsent = 0
        self._lost_by_listeners = 0
        """Signals lost by the listeners of namespaces that have none any more."""
        self.requests = Requests(
            node.member_id, self._servers.get, self, now=loop.time, call_later=loop.call_later
        )
        self._relay.receivers[model.DOMAIN] = self
        for member in self._cluster.reachable_members():
            self.linked(member)

    # ------------------------------------------------------------- local clients

    def listeners(self, namespace: str) -> Listeners:
        """Return this member's listeners in a namespace."""
        listeners = self._listeners.get(namespace)
        if listeners is None:
            on_idle = partial(self._forget_listeners, namespace)
            listeners = self._listeners[namespace] = Listeners(self._loop.call_soon, on_idle)
        return listeners

    def servers(self, namespace: str) -> Servers:
        """Return this member's servers in a namespace."""
        servers = self._servers.get(namespace)
        if servers is None:
            on_idle = partial(self._servers.pop, namespace)
            servers = Servers(self._loop.time, self._loop.call_later, self._abandoned, on_idle)
            self._servers[namespace] = servers
        return servers

    def _forget_listeners(self, namespace: str) -> None:
        self._lost_by_listeners += self._listeners.pop(namespace).lost

    def signal(self, request: SignalSend) -> None:
        """Deliver a signal to all its listeners, at every member."""
        self.sent += 1
        signal = TopicSignal(request.topic, request.payload, request.headers)
        listeners = self._listeners.get(request.namespace)
        if listeners is not None:
            listeners.deliver(signal)
        self._signals.setdefault(request.namespace, []).append(signal)
        self._flush_soon()

    def reply(self, request: TopicReply) -> None:
        """Route an answer to the caller, which may have stopped waiting.

        Raises:
            InvalidRequest: It does not name a request.
        """
        member, number = parse_question_name(request.question)
        servers = self._servers.get(request.namespace)
        if servers is not None:
            servers.settle(request.question, is_unused=request.is_unused)
        answer = Answered(
            number,
            request.namespace,
            request.topic,
            request.payload,
            request.headers,
            request.error,
            request.is_unused,
        )
        if member == self._own:
            self.requests.answered(answer)
        else:
            self._post(member, answer)

    def _abandoned(self, name: str) -> None:
        member, number = parse_question_name(name)
        if member == self._own:
            self.requests.abandoned(number)
        else:
            self._post(member, Abandoned(number))

    # ------------------------------------------------------------- to other members

    def present(self) -> list[int]:
        """Return the members that can be asked now."""
        return [member for member in self._present if self._relay.is_linked(member)]

    def is_any_out_of_reach(self) -> bool:
        """Return whether a member that cannot be asked may be running, and so may have servers."""
        unreached = set(self._node.machine.members) - {self._own, *self.present()}
        if not unreached:
            return False
        if not self._cluster.leader_watch.is_serving:
            return True  # To a member that is cut off, the others may all look stopped.
        return not all(map(self._relay.is_stopped, unreached))

    def ask(self, member: int, request: PassedRequest) -> bool:
        """Forward a request to a member; False if there is no link to it."""
        if not self._relay.is_linked(member):
            return False
        self._post(member, request)
        return True

    def _post(self, member: int, item: Any) -> None:
        """Send something to a member at the end of this turn, if there is a link to it."""
        self._items.setdefault(member, []).append(item)
        self._flush_soon()

    def _flush_soon(self) -> None:
        if not self._is_flushing:
            self._is_flushing = True
            self._loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_flushing = False
        signals, self._signals = self._signals, {}
        members = self._cluster.reachable_members() if signals else ()
        if members:
            batches = [
                PassedSignals(namespace, batch)
                for namespace, queued in signals.items()
                for batch in batches_of(queued)
            ]
            for part, data in _parts(batches):
                unreached = self._relay.send(members, model.DOMAIN, data)
                self.unsent += unreached * sum(len(passed.signals) for passed in part)
        posts, self._items = self._items, {}
        for member, items in posts.items():
            for part, data in _parts(items):
                if self._relay.send((member,), model.DOMAIN, data):
                    self._decline_unsent(member, part)

    def _decline_unsent(self, member: int, items: list[Any]) -> None:
        for item in items:
            if isinstance(item, PassedRequest):
                self.requests.unsent(member, item.number)

    # ------------------------------------------------------------- from other members

    def linked(self, member: int) -> None:
        """Announce this member's presence over a new link."""
        self._post(member, Presence())

    def lost(self, member: int) -> None:
        """End the requests that a lost member had: their outcome is unknown."""
        self._present.discard(member)  # The member may come back as another process.
        self.requests.lost(member)

    def receive(self, member: int, data: bytes) -> None:
        """Handle the signals, requests and answers from another member."""
        for item in decode(data):
            if isinstance(item, PassedSignals):
                listeners = self._listeners.get(item.namespace)
                if listeners is not None:
                    for signal in item.signals:
                        listeners.deliver(signal)
            elif isinstance(item, PassedRequest):
                self._serve_remote(member, item)
            elif isinstance(item, Answered):
                self.requests.answered(item)
            elif isinstance(item, Declined):
                self.requests.declined(member, item.number, is_busy=item.is_busy)
            elif isinstance(item, Abandoned):
                self.requests.abandoned(item.number)
            else:
                self._present.add(member)
                if not item.is_answer:
                    self._post(member, Presence(is_answer=True))

    def _serve_remote(self, member: int, request: PassedRequest) -> None:
        """Pass another member's request to a local server, or decline it."""
        servers = self._servers.get(request.namespace)
        server, is_served = (None, False) if servers is None else servers.find(request.topic)
        if server is None:
            self._post(member, Declined(request.number, is_served))
            return
        name = question_name(member, request.number)
        server.send(
            TopicQuestion(name, request.topic, request.payload, request.headers, request.timeout_ms)
        )

    # ------------------------------------------------------------- metrics

    def register(self, metrics: Metrics) -> None:
        """Register the metrics of signals and requests."""
        metrics.counter(
            "coordinator_signals_sent_total",
            "Signals sent by this member's clients.",
            lambda: self.sent,
        )
        metrics.counter(
            "coordinator_signals_lost_total",
            "Signals dropped because a listener was too slow or forwarding failed.",
            lambda: by_label(
                "where",
                {
                    "listener": self._lost_by_listeners
                    + sum(each.lost for each in self._listeners.values()),
                    "member": self.unsent,
                },
            ),
            ("where",),
        )
        metrics.gauge(
            "coordinator_signals_listeners",
            "Signal listeners connected to this member.",
            lambda: sum(len(each.members) for each in self._listeners.values()),
        )
        metrics.gauge(
            "coordinator_topic_requests_servers",
            "Topic request handlers connected to this member.",
            lambda: sum(len(each.streams) for each in self._servers.values()),
        )
        metrics.gauge(
            "coordinator_topic_requests_open",
            "Topic requests awaiting a reply on this member.",
            lambda: len(self.requests),
        )
        metrics.counter(
            "coordinator_topic_requests_total",
            "Topic requests completed on this member.",
            lambda: by_label("outcome", self.requests.outcomes),
            ("outcome",),
        )


def _parts(items: list[Any]) -> Iterator[tuple[list[Any], bytes]]:
    """Encode items, split into parts of at most `PART_BYTES` where possible."""
    data = encode(items)
    if len(data) <= PART_BYTES or len(items) == 1:
        yield items, data
    else:
        half = len(items) // 2
        yield from _parts(items[:half])
        yield from _parts(items[half:])


def exchange_of(node: Node) -> Exchange:
    """Return the exchange of a member; the first call creates it and announces it."""
    exchange = node.cluster.relay.receivers.get(model.DOMAIN)
    return exchange if isinstance(exchange, Exchange) else Exchange(node)
