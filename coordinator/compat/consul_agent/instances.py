"""How Consul's services and nodes are represented as instances."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from coordinator.compat.consul_agent.definitions import RESERVED_META, TaggedAddress
from coordinator_sdk.protocol.services import Instance, ServiceRegister

if TYPE_CHECKING:
    from coordinator.compat.consul_agent.definitions import ServiceDefinition
    from coordinator.compat.consul_agent.settings import Settings

NODE: Final = f"{RESERVED_META}node"
NODE_ADDRESS: Final = f"{RESERVED_META}address"
NODE_PORT: Final = f"{RESERVED_META}port"
WARNING_WEIGHT: Final = f"{RESERVED_META}warning-weight"
TAGGED_ADDRESSES: Final = f"{RESERVED_META}tagged-addresses"


def registration_of(
    settings: Settings, service: ServiceDefinition, session: int
) -> ServiceRegister:
    """Return the request that registers a service of this host."""
    metadata = {**service.meta, NODE: settings.node, NODE_ADDRESS: settings.advertise.value}
    if service.warning_weight != 1:
        metadata[WARNING_WEIGHT] = str(service.warning_weight)
    if service.tagged_addresses:
        metadata[TAGGED_ADDRESSES] = msgspec.json.encode(service.tagged_addresses).decode()
    return ServiceRegister(
        namespace=settings.namespace,
        service=service.name,
        session=session,
        instance=f"{settings.node}:{service.id}",
        address=service.address or settings.advertise.value,
        port=service.port,
        tags=service.tags,
        metadata=metadata,
        weight=service.weight,
    )


def node_of(instance: Instance) -> str:
    """Return the name of an instance's node; without an agent, that is its address."""
    return instance.metadata.get(NODE) or instance.address or "unknown"


def id_of(instance: Instance) -> str:
    """Return the id under which an instance was registered."""
    node = instance.metadata.get(NODE)
    return instance.instance.removeprefix(f"{node}:") if node else instance.instance


def node_address_of(instance: Instance) -> str:
    """Return the address of an instance's node."""
    return instance.metadata.get(NODE_ADDRESS, instance.address)


def warning_weight_of(instance: Instance) -> int:
    """Return the weight that an instance has while its status is a warning."""
    text = instance.metadata.get(WARNING_WEIGHT, "")
    is_number = text.isdecimal() and len(text) <= 5  # Any client can write metadata.
    return min(int(text), 0xFFFF) if is_number else 1


def tagged_addresses_of(instance: Instance) -> dict[str, TaggedAddress]:
    """Return the further addresses with which an instance was registered."""
    text = instance.metadata.get(TAGGED_ADDRESSES)
    try:
        return msgspec.json.decode(text, type=dict[str, TaggedAddress]) if text else {}
    except (ValueError, RecursionError):  # Any client can write metadata.
        return {}
