"""Members in containers, as a file of deploy/ describes them."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.deploy.image import Image, Machine, machine

ASK = """
import ssl, sys, time, urllib.error, urllib.request
while True:
    try:
        unverified = ssl._create_unverified_context()
        with urllib.request.urlopen(sys.argv[1], context=unverified) as answer:
            sys.exit(print(answer.read().decode()))
    except urllib.error.HTTPError as error:
        if error.code != 503:
            raise
    except OSError:
        pass
    time.sleep(0.1)
"""
"""Prints what an address answers once it does, as a probe that trusts every certificate."""
WAIT_SECONDS = 120


@dataclass
class Container:
    """A container of the image.

    Attributes:
        address: Its own, where others have theirs.
        names: Those of the address.
        environment: In addition to that of the image.
        command: In the place of the image's.
        mounts: What lies at which place, the volume included.
    """

    address: str
    names: Sequence[str]
    environment: Mapping[str, str]
    command: Sequence[str]
    mounts: Mapping[str, Path]


@dataclass
class Containers:
    """Containers that run.

    Attributes:
        processes: That of each member.
    """

    image: Image
    members: Sequence[Container]
    place: Machine
    processes: list[subprocess.Popen[str]] = field(default_factory=list)

    def start(self, member: Container) -> subprocess.Popen[str]:
        """Start the program of a container.

        All share one machine here, where "every address" can be listened on once: it is the
        container's own, and for the first also that of the machine.
        """
        places = [member.address, *(["127.0.0.1"] if member is self.members[0] else [])]

        def placed(text: str) -> str:
            return re.sub(
                r"(https?)://\[::\]:(\d+)",
                lambda url: ",".join(f"{url[1]}://{place}:{url[2]}" for place in places),
                text,
            )

        command = [*self.image.entrypoint, *(member.command or self.image.command)]
        variables = {**self.image.environment, **member.environment}
        own = {name: placed(value) for name, value in variables.items()}
        process = self.image.start([*map(placed, command)], own, member.mounts, self.place)
        self.processes.append(process)
        return process

    def execute(self, member: Container, *command: str, wanted: int | None = 0) -> str:
        """Run a command in a container, as `docker exec` does; return its output.

        Args:
            wanted: The exit status that it has to have; None for any but 0.
        """
        process = self.image.start(command, member.environment, member.mounts, self.place)
        try:
            printed, _ = process.communicate(timeout=WAIT_SECONDS)
        finally:
            process.kill()
        is_right = process.returncode == wanted if wanted is not None else process.returncode > 0
        assert is_right, f"{command}\n{printed}"
        return printed

    def ask(self, member: Container, url: str) -> str:
        """Return what an address answers to a container, once it does."""
        return self.execute(member, "python", "-c", ASK, url)

    def stop(self) -> list[str]:
        """End every container as engines do; return the output of each."""
        for process in self.processes:
            process.terminate()
        printed = [process.communicate(timeout=WAIT_SECONDS)[0] for process in self.processes]
        assert [process.returncode for process in self.processes] == [0] * len(printed), printed
        self.processes.clear()
        return printed


@contextmanager
def containers(image: Image, members: Sequence[Container], folder: Path) -> Iterator[Containers]:
    """Run members on a machine of their own until the block ends."""
    names = {member.address: member.names for member in members}
    with machine(image, folder, names) as place:
        started = Containers(image, members, place)
        try:
            for member in members:
                started.start(member)
            yield started
        except BaseException as error:
            for process in started.processes:
                process.kill()
                error.add_note(process.communicate()[0])
            raise
        finally:
            for process in started.processes:
                process.kill()
                process.wait()


def expanded(text: str, variables: dict[str, str]) -> str:
    """Fill in ``$(NAME)`` as Kubernetes does."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)
