"""Creates certificates with cfssl."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

USAGES = {"server": ["server auth"], "client": ["client auth"]} | {
    "peer": ["server auth", "client auth"]
}
PROFILES = {
    name: {"usages": ["signing", "key encipherment", *usages], "expiry": "8760h"}
    for name, usages in USAGES.items()
}
CONFIG = {"signing": {"default": {"expiry": "8760h"}, "profiles": PROFILES}}


def made(folder: Path, name: str, command: list[str], request: dict[str, Any]) -> None:
    """Run cfssl with a request, and cfssljson behind it."""
    content = json.dumps(request).encode()
    answer = subprocess.run(
        ["cfssl", "gencert", *command, "-"], cwd=folder, input=content, capture_output=True
    )
    assert answer.returncode == 0, answer.stderr.decode()
    subprocess.run(["cfssljson", "-bare", name], cwd=folder, input=answer.stdout, check=True)
