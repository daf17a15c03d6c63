"""Check the SDK as its users' editors see it, with pyright (the checker inside VS Code).

A program that makes every call must pass, and every public symbol must have a known type.
"""

import json
import os
import subprocess
import sys
from typing import Any

PROGRAM = "tests/sdk/every_call"
WITHOUT_TYPES = {"coordinator_sdk.contrib.celery.Scheduler"}
"""Derived from a class of an untyped library."""


def pyright(*arguments: str, **options: Any) -> subprocess.CompletedProcess[str]:
    """Run pyright with the current interpreter."""
    path = os.pathsep.join([os.path.dirname(sys.executable), os.environ["PATH"]])
    # Without PYRIGHT_PYTHON_IGNORE_WARNINGS, pyright asks the package index for a newer version.
    environment = {**os.environ, "PATH": path, "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"}
    command = [sys.executable, "-m", "pyright", *arguments]
    return subprocess.run(command, env=environment, text=True, **options)


def main() -> int:
    """Run both checks; ambiguous types are accepted."""
    if pyright("--project", PROGRAM).returncode:
        return 1
    verify = ("--ignoreexternal", "--outputjson", "--verifytypes", "coordinator_sdk")
    report = json.loads(pyright(*verify, stdout=subprocess.PIPE).stdout)["typeCompleteness"]
    unknown = [
        symbol["name"]
        for symbol in report["symbols"]
        if not symbol["isTypeKnown"] and not symbol["isTypeAmbiguous"]
    ]
    unexpected = [name for name in unknown if name not in WITHOUT_TYPES]
    for name in unexpected:
        print(f"{name}: the type is not known")
    print(f"types known: {100 * report['completenessScore']:.1f} %")
    return int(bool(unexpected) or not report["symbols"])


if __name__ == "__main__":
    sys.exit(main())
