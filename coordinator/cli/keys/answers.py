"""Print the results of key operations in each output format of etcdctl."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.cli import fields, output
from coordinator_sdk.protocol.kv import DeleteResult, PutResult, RangeResult

if TYPE_CHECKING:
    from collections.abc import Mapping

    from coordinator.cli.command import Context
    from coordinator.cli.output import Response
    from coordinator_sdk import Client

FORMATS = ("simple", "fields", "json", "protobuf")


def show(context: Context, client: Client, response: Response) -> None:
    """Print the result of a key operation in the chosen format."""
    if context.write_out == "simple":
        output.write(output.response_lines(response, context.hex))
        return
    head = output.header(client, response.revision)
    if context.is_json:
        output.say_json(output.response_json(response, head))
    elif context.write_out == "fields":
        output.say(*fields.response_lines(response, head))
    else:
        output.write(_encoded(response, head))


def _encoded(response: Response, head: Mapping[str, int]) -> bytes:
    """Encode a result as etcd's protobuf message."""
    # Imported here: building the message classes is slow, and protobuf is rarely used.
    from coordinator.compat.etcd_v3.messages import translate

    if isinstance(response, PutResult):
        message = translate.put_response(response)
    elif isinstance(response, RangeResult):
        message = translate.range_response(response)
    elif isinstance(response, DeleteResult):
        message = translate.delete_response(response)
    else:
        message = translate.txn_response(response)
    for name, value in head.items():
        setattr(message.header, name, value)
    encoded: bytes = message.SerializeToString()
    return encoded
