"""Builds the image of deploy/Dockerfile and runs it, without a container engine.

Its steps run in a copy-on-write view of this machine's system that has this Python in /usr/local,
as the base image has one. What they change lands in a folder, the layer, and a container is a
read-only view of layer and system. That takes root, and a kernel that lets it mount.
"""

from __future__ import annotations

import fnmatch
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from tests.shape.source import ROOT, files

SYSTEM_PATH = "/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
SYSTEM = {"PATH": SYSTEM_PATH, "LD_LIBRARY_PATH": "/usr/local/lib"}
"""The environment of the base image."""
AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")
TRUST = dict.fromkeys(("PIP_CERT", "NODE_EXTRA_CA_CERTS"), str(AUTHORITIES))
"""Makes pip and npm trust this machine's certificate authorities, for a private package index."""
MOUNT = """
if [ -n "$WHOLE_ROOT" ]; then
    mount --bind "$WHOLE_ROOT" "$VIEW"
else
    mount -t overlay overlay -o "$OPTIONS" "$VIEW"
    mount --bind "$PYTHON_HOME" "$VIEW/usr/local"
fi
mount --bind /proc "$VIEW/proc"
mount --bind /dev "$VIEW/dev"
"""


def can_mount() -> bool:
    """Tell whether this process may have mounts of its own."""
    return (
        sys.platform == "linux"
        and os.geteuid() == 0
        and subprocess.run(["unshare", "--mount", "--net", "true"], check=False).returncode == 0
    )


def instructions(dockerfile: str) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each instruction."""
    text = re.sub(r"^\s*#.*\n", "", dockerfile, flags=re.MULTILINE)
    for line in re.sub(r"\\\n\s*", "", text).splitlines():
        if line.strip():
            name, _, rest = line.partition(" ")
            yield name, rest.strip()


def context() -> list[str]:
    """Return the files that `docker build` gets: those of the project but for .dockerignore."""
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    patterns = [line for line in lines if line and not line.startswith("#")]

    def is_left_out(path: str) -> bool:
        parts = path.split("/")
        return any(
            any(fnmatch.fnmatch(part, pattern[3:]) for part in parts)
            if pattern.startswith("**/")
            else fnmatch.fnmatch(parts[0], pattern)
            for pattern in patterns
        )

    return [path for path in files() if not is_left_out(path)]


@dataclass
class Image:
    """What a Dockerfile makes.

    Attributes:
        folder: Holds the layer of each stage.
        layer: What the last stage added to the system.
        environment: What its programs find in theirs.
        user: The number of the user that they run as.
        directory: Where they start.
        entrypoint, command: The program, and its arguments unless others are given.
        healthcheck: What an engine runs to see whether it is healthy.
        volume: What survives a container.
        is_whole: Whether the layer is a complete root, which needs nothing of this machine's.
    """

    folder: Path
    layer: Path
    environment: dict[str, str] = field(default_factory=lambda: dict(SYSTEM))
    user: int = 0
    directory: str = "/"
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    healthcheck: list[str] = field(default_factory=list)
    volume: str = ""
    is_whole: bool = False

    def new_volume(self, folder: Path) -> Path:
        """Return a new volume, which begins as what the image has in its place."""
        subprocess.run(["cp", "-a", self.layer / self.volume[1:], folder], check=True)
        return folder

    def start(
        self,
        command: Sequence[str],
        environment: Mapping[str, str],
        mounts: Mapping[str, Path],
        machine: Machine,
    ) -> subprocess.Popen[str]:
        """Run a program in a container whose root is read-only.

        Args:
            command: The program and its arguments.
            environment: In addition to that of the image.
            mounts: What lies at other places of the container.
            machine: Where it runs.

        Returns:
            The process, with all that it prints at its standard output.
        """
        places = {"/etc/hosts": machine.hosts, **mounts}
        binds = "".join(
            f'bind {shlex.quote(str(source))} "$VIEW{place}"\n' for place, source in places.items()
        )
        script = f"""
            bind() {{ [ -e "$2" ] || mkdir -p "$2"; mount --bind "$1" "$2"; }}
            {binds}
            mount -o remount,bind,ro "$VIEW"
            exec chroot "$VIEW" setpriv --reuid={self.user} --regid={self.user} --clear-groups \
                --inh-caps=-all --bounding-set=-all --no-new-privs \
                env --ignore-environment --chdir={self.directory} "$@"
        """
        variables = {**self.environment, **environment}
        return subprocess.Popen(
            [
                *("nsenter", f"--target={machine.process}", "--mount", "--net"),
                *("unshare", "--mount", "sh", "-euc", script, "sh"),
                *(f"{name}={value}" for name, value in variables.items()),
                *command,
            ],
            env=_view(self),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )


def _view(image: Image) -> dict[str, str]:
    """Return what `MOUNT` needs; the system with the image's layer is at ``$VIEW`` then."""
    for name in ("view", "work"):
        (image.folder / name).mkdir(exist_ok=True)
    return {
        "PATH": SYSTEM_PATH,
        "VIEW": str(image.folder / "view"),
        "OPTIONS": f"lowerdir=/,upperdir={image.layer},workdir={image.folder / 'work'}",
        "WHOLE_ROOT": str(image.layer) if image.is_whole else "",
        "PYTHON_HOME": sys.base_prefix,
    }


def build(dockerfile: Path, folder: Path) -> Image:
    """Follow a Dockerfile; its last stage is the image."""
    stages: dict[str, Image] = {}
    image = Image(folder, folder)
    for name, text in instructions(dockerfile.read_text()):
        match name:
            case "FROM":
                stage = text.partition(" AS ")[2] or "last"
                image = stages[stage] = Image(folder, folder / stage)
                image.layer.mkdir()
            case "RUN":
                _run(image, text)
            case "COPY":
                _copy(image, shlex.split(text), stages)
            case "WORKDIR":
                image.directory = text
                (image.layer / text[1:]).mkdir(parents=True, exist_ok=True)
            case "ENV":
                for word in shlex.split(text):
                    key, _, value = word.partition("=")
                    image.environment[key] = value.replace("$PATH", image.environment["PATH"])
            case "USER":
                image.user = int(text.partition(":")[0])
            case "HEALTHCHECK":
                image.healthcheck = json.loads(text.partition(" CMD ")[2])
            case "ENTRYPOINT":
                image.entrypoint = json.loads(text)
            case "CMD":
                image.command = json.loads(text)
            case "VOLUME":
                image.volume = text
            case "ARG" | "EXPOSE" | "STOPSIGNAL":
                pass
            case _:
                raise AssertionError(f"{name}: the tests do not know how to follow it")
    return image


def _run(image: Image, command: str) -> None:
    """Run a step without the caller's environment, as a builder does; it changes the layer."""
    script = f'{MOUNT}\nexec chroot "$VIEW" sh -ec "cd $DIRECTORY; $COMMAND"'
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-euc", script],
        env={
            "HOME": "/root",
            **(TRUST if AUTHORITIES.exists() else {}),
            **_view(image),
            **image.environment,
            "DIRECTORY": image.directory,
            "COMMAND": command,
        },
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{command}\n{done.stdout}"


def _copy(image: Image, words: Sequence[str], stages: Mapping[str, Image]) -> None:
    *options, source, target = words
    place = image.layer / os.path.join(image.directory, target)[1:]
    if options:
        origin = stages[options[0].removeprefix("--from=")]
        place.parent.mkdir(parents=True, exist_ok=True)
        os.rename(origin.layer / source[1:], place)  # Nobody needs that stage any more.
        return
    for path in context():
        if source in (".", path):
            (place / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, place / path)


@dataclass
class Machine:
    """Where containers of an image run; nothing outside reaches its network.

    Attributes:
        process: A process on it.
        hosts: The file that tells the names of its addresses.
    """

    process: int
    hosts: Path


@contextmanager
def machine(image: Image, folder: Path, names: Mapping[str, Sequence[str]]) -> Iterator[Machine]:
    """Make a machine whose addresses have names."""
    hosts = folder / "hosts"
    lines = [f"{address} {' '.join(those)}" for address, those in names.items()]
    hosts.write_text("\n".join(("127.0.0.1 localhost", "::1 localhost", *lines, "")))
    addresses = "".join(f"ip address add {address}/32 dev lo\n" for address in names)
    script = f"{MOUNT}\nip link set lo up\n{addresses}echo ready\nexec sleep infinity"
    holder = subprocess.Popen(
        ["unshare", "--mount", "--net", "sh", "-euc", script],
        env=_view(image),
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert holder.stdout is not None
        assert holder.stdout.readline() == "ready\n"
        yield Machine(holder.pid, hosts)
    finally:
        holder.kill()
        holder.communicate()
