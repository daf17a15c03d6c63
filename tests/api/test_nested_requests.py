"""A request inside another one is refused exactly if it is refused by itself."""

import random

import pytest
from msgspec import inspect

from coordinator.api.registry import Change
from coordinator_sdk.errors import InvalidRequest
from coordinator_sdk.protocol.consumers import GivenBack, MessageComplete, MessageSettle
from coordinator_sdk.protocol.kv import Range, Txn
from coordinator_sdk.protocol.publishing import MessageDraft, TopicPublishMany
from coordinator_sdk.protocol.topics import TopicPublish
from tests.domains.small_node import Small
from tests.property.requests.generator import RequestGenerator

DISPATCHER = Small().dispatcher


def nestings():
    """Yield (outer request, field, inner request, whether the field is a list), by their types."""
    for outer in DISPATCHER.operations:
        for part in inspect.type_info(outer).fields:  # type: ignore[attr-defined]
            is_list = isinstance(part.type, inspect.ListType)
            info = part.type.item_type if is_list else part.type
            for option in getattr(info, "types", (info,)):
                if getattr(option, "cls", None) in DISPATCHER.operations:
                    yield outer, part.name, option.cls, is_list


def error_of(request):
    try:
        DISPATCHER.checks.of(type(request))(request)  # type: ignore[misc]
    except InvalidRequest as error:
        return error
    return None


@pytest.mark.medium
@pytest.mark.parametrize(("outer", "field", "inner", "is_list"), list(nestings()))
def test_a_nested_request_is_checked_like_a_top_level_one(outer, field, inner, is_list):
    """Whatever is refused at the top level is refused inside, and the error names its path."""
    generator = RequestGenerator(random.Random(1), lambda: (10**12, 5))
    carrier = generator.valid(outer, DISPATCHER.checks.of(outer))  # type: ignore[arg-type]
    refused = 0
    for _ in range(300):
        request = generator.valid(inner, lambda request: None)
        if error_of(request) is not None:
            refused += 1
            setattr(carrier, field, [request] if is_list else request)
            path = f"{field}[0]" if is_list else field
            assert error_of(carrier).details["field"].startswith(f"{path}.")
    assert refused


def test_nested_requests_need_no_hook_that_only_top_level_ones_get():
    """An operation that can be nested declares all its rules in its check."""
    for _, _, inner, _ in nestings():
        operation = DISPATCHER.operations[inner]
        # A transaction's `admit` limits ranges: nested ones count, and `LockTxn` allows none.
        if isinstance(operation, Change) and inner is not Txn:
            assert not any((operation.admit, operation.prepare, operation.prepare_secrets))


@pytest.mark.parametrize(
    ("topic", "headers"),
    [("t" * 5000, {}), ("a\x1b", {}), ("a b", {}), ("a", {"n": "a\0"}), ("a", {"n" * 300: "x"})],
)
def test_a_message_has_the_same_rules_on_every_path(topic, headers):
    """A publish, a batch and an acknowledgement refuse it with the same rule."""
    publish = TopicPublish("default", topic, b"", headers)
    rule = error_of(publish).message
    batch = TopicPublishMany("default", [MessageDraft(topic, b"", headers)])
    assert error_of(batch).message == f"messages[0].{rule}"
    complete = MessageComplete("default", "group", 1, 1, 0, publishes=[publish])
    assert error_of(complete).message == f"publishes[0].{rule}"


def test_a_range_has_the_same_rules_in_a_transaction():
    """Also for the fields that only a top-level read uses."""
    assert error_of(Txn(success=[Range(b"a", min_revision=-1)])).details == {
        "field": "success[0].min_revision"
    }


def test_the_reason_of_a_failed_message_may_be_any_text():
    """A handler's exception may contain colours and carriage returns; it must still be settled."""
    back = [GivenBack(0, "\x1b[31mfailed\r\n")]
    assert error_of(MessageSettle("default", "group", 1, 1, back=back)) is None
