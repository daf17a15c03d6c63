"""coordctl stops reading an input that no request could hold."""

from __future__ import annotations

from pathlib import Path

import pytest

from coordinator.cli.domains.documents import read_document
from coordinator.cli.errors import BAD_INPUT, CommandError
from coordinator.cli.output import INPUT_BYTES_MAX
from tests.support.ctl import Ctl

LIMIT = f"{INPUT_BYTES_MAX >> 20} MiB"


@pytest.mark.medium
@pytest.mark.process
@pytest.mark.parametrize(
    "command", ["put key", "topic publish t", "topic publish t --lines", "txn", "config put c"]
)
def test_standard_input_is_limited(ctl: Ctl, command: str) -> None:
    done = ctl.run(*command.split(), stdin=b"x" * (INPUT_BYTES_MAX + 1))
    assert done.returncode == BAD_INPUT
    assert LIMIT in done.stderr


def test_a_file_without_an_end_is_refused() -> None:
    with pytest.raises(CommandError, match=LIMIT):
        read_document("/dev/zero")


@pytest.mark.parametrize("form", ["[{}]", "{{<<: [{}]}}"], ids=["lists", "merges"])
def test_aliases_count_as_what_they_stand_for(tmp_path: Path, form: str) -> None:
    lines = ["a0: &a0 {key: value}"]
    lines += [f"a{n + 1}: &a{n + 1} " + form.format(f"*a{n}, " * 10) for n in range(10)]
    path = tmp_path / "document.yaml"
    path.write_text("\n".join(lines[:3]))
    assert len(read_document(str(path))) == 3
    path.write_text("\n".join(lines))
    with pytest.raises(CommandError, match=LIMIT):
        read_document(str(path))
