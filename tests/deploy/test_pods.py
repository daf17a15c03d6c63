"""The cluster flags of the StatefulSet serve for creating, growing and repairing a cluster."""

from __future__ import annotations

import asyncio
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from coordinator_sdk import Client
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.support.processes import START_SECONDS

pytestmark = [pytest.mark.slow, pytest.mark.process, pytest.mark.timeout(300)]


def expanded(text: str, variables: dict[str, str]) -> str:
    """Fill in ``$(NAME)`` as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)


def processes_of(container: dict[str, Any], folder: Path) -> list[CoordinatorProcess]:
    """Prepare five pods with the template's cluster flags, and loopback addresses for its names."""
    peer_urls = [f"http://127.0.0.1:{free_port()}" for _ in range(5)]
    pods = []
    for number, peer_url in enumerate(peer_urls):
        name = f"coordinator-{number}"
        variables = {"POD_NAME": name, "POD_NAMESPACE": "default"}
        for variable in container["env"]:
            if "value" in variable:
                variables[variable["name"]] = expanded(variable["value"], variables)
        flags = [
            re.sub(
                r"https://coordinator-(\d)\.coordinator\.default\.svc:2380",
                lambda url: peer_urls[int(url[1])],
                expanded(flag, variables),
            )
            for flag in container["args"]
            if flag.startswith(("--name", "--initial-"))
        ]
        pod = CoordinatorProcess(folder / name, options=[*flags, f"--listen-peer-urls={peer_url}"])
        pod.name, pod.peer_url = name, peer_url
        pods.append(pod)
    return pods


@pytest.fixture
async def pods(
    manifests: dict[tuple[str, str], Any], tmp_path: Path
) -> AsyncIterator[list[CoordinatorProcess]]:
    """Run the first three pods with one key in their cluster; two more are only prepared."""
    (container,) = manifests["StatefulSet", "coordinator"]["spec"]["template"]["spec"]["containers"]
    prepared = processes_of(container, tmp_path)
    try:
        for pod in prepared[:3]:
            pod.spawn()
        await ready(*prepared[:3])
        async with Client(prepared[0].url) as client:
            await client.kv.put("kept", "yes")
        yield prepared
    finally:
        for pod in prepared:
            pod.kill()


async def ready(*pods: CoordinatorProcess) -> None:
    """Wait until pods serve."""
    for pod in pods:
        await asyncio.to_thread(pod.wait_until_ready, START_SECONDS)


async def waits(pod: CoordinatorProcess, reason: str) -> None:
    """Wait until a pod logs why it neither creates nor joins a cluster."""
    async with asyncio.timeout(START_SECONDS):
        while reason not in pod.output():
            assert pod.is_running, pod.output()
            await asyncio.sleep(0.05)


def lose_volumes(*pods: CoordinatorProcess) -> None:
    """Restart pods together, with empty volumes."""
    for pod in pods:
        pod.kill()
        pod.wipe()
        pod.log.unlink(missing_ok=True)  # Otherwise `waits` may find a line of the former process.
    for pod in pods:
        pod.spawn()


async def add(client: Client, pod: CoordinatorProcess) -> int:
    """Add a waiting pod, wait until it votes and has the data, and return its id."""
    added = await client.cluster.add_member([pod.peer_url], promote_when_ready=True)
    await ready(pod)
    async with asyncio.timeout(START_SECONDS):
        while any(member.is_learner for member in await client.cluster.members()):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    async with Client(pod.url) as own:
        entry = await own.kv.get("kept", serializable=True)
        assert entry is not None
        assert entry.value == b"yes"
    return added.member.member


async def test_a_lost_volume_is_replaced(pods: list[CoordinatorProcess]) -> None:
    """A pod that lost its volume waits, and joins once it is removed and added, each time."""
    pod = pods[2]
    member = int(pod.status(START_SECONDS)["member"], 16)
    async with Client(pods[0].url, pods[1].url) as client:
        for _ in range(2):
            lose_volumes(pod)
            await waits(pod, f"member {member:016x} has run at this address before")
            await client.cluster.remove_member(member)
            member = await add(client, pod)
        assert len(await client.cluster.members()) == 3


async def test_a_fourth_pod_joins_and_outlives_the_first_three(
    pods: list[CoordinatorProcess],
) -> None:
    """A fourth pod joins once it is added, and its data keeps the others from starting anew."""
    pods[3].spawn()
    await waits(pods[3], "add this member with coordctl member add")
    async with Client(pods[0].url) as client:
        await add(client, pods[3])
    lose_volumes(*pods[:3])
    for pod in pods[:3]:
        await waits(pod, "knows this address")


async def test_two_of_five_are_replaced_and_later_pods_outlive_them(
    pods: list[CoordinatorProcess],
) -> None:
    """Two lost members are removed before either is added; their new ids hide no survivor."""
    async with Client(pods[0].url) as client:
        for pod in pods[3:]:
            pod.spawn()
            await add(client, pod)
        lost = [int(pod.status(START_SECONDS)["member"], 16) for pod in pods[1:3]]
        lose_volumes(*pods[1:3])
        for pod in pods[1:3]:
            await waits(pod, "has run at this address before")
        for member in lost:
            await client.cluster.remove_member(member)
        for pod in pods[1:3]:
            await add(client, pod)
    lose_volumes(*pods[:3])
    for pod in pods[:3]:
        await waits(pod, "knows this address")


async def test_two_empty_pods_create_no_second_cluster(pods: list[CoordinatorProcess]) -> None:
    """A majority with empty volumes waits for the pod with the data, and then stays out."""
    pods[0].kill()
    lose_volumes(*pods[1:3])
    for pod in pods[1:3]:
        await waits(pod, "not all listed members respond")
    pods[0].spawn()
    for pod in pods[1:3]:
        await waits(pod, "run at this address before")
        assert pod.stop() == 0
