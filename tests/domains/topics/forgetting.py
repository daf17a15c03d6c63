"""Makes the machine of a `Bench` forget topics."""

from __future__ import annotations

from coordinator.domains.topics import deletion, model, traces
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from tests.domains.topics.bench import NS, Bench


def forget(bench: Bench, *names: str) -> None:
    """Delete topics, and drop their records."""
    for step in (deletion.delete, deletion.forget):
        with bench.machine.entry() as txn:
            for name in names:
                record = model.read_topic(txn, NS, name)
                assert record is not None
                txn.cancel_timer(model.key_of("forget", NS, name))
                step(txn, NS, name, record)


def churn(bench: Bench, template: str = "carts.{}") -> None:
    """Create and forget so many topics that all earlier traces are summarized."""
    first = bench.machine.revision * traces.TRACES_MAX
    names = [template.format(first + number) for number in range(traces.TRACES_MAX)]
    bench.machine.apply(TopicPublishMany(NS, [MessageDraft(name, b"") for name in names]))
    bench.settle()
    forget(bench, *names)
