"""No command prints a password from a URL, or sends stored control characters to a terminal."""

from __future__ import annotations

import json
import logging
import re
from pathlib import Path

import pytest

from coordinator.cli import output, serve
from coordinator.cli.server.log_lines import JsonFormatter, LineFormatter
from coordinator_sdk import Client, InvalidRequest
from coordinator_sdk.discovery import split_url
from coordinator_sdk.protocol.urls import mask_passwords
from coordinator_sdk.testing import CoordinatorProcess, free_port
from tests.support.ctl import Ctl

CONTROLS = "\x1b\x07\x7f\x9b\u202e\u2066"
PASSWORDS = [
    "s3cret",
    "s3cret/s3cret",
    "s3cret@s3cret",
    "s3cret,s3cret",
    "s3cret s3cret",
    "[s3cret",
]


@pytest.mark.medium
def test_commands_print_only_through_the_output_layer(repository: Path) -> None:
    """So a new command cannot forget to escape."""
    direct = re.compile(r"(?<![\w.])print\(|sys\.std(out|err)\.(buffer|write)|print_exc\(")
    sources = (repository / "coordinator").rglob("*.py")
    assert [path.name for path in sources if direct.search(path.read_text())] == ["terminal.py"]


def test_text_is_escaped_and_raw_data_is_exact(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    """In a pipe, text and JSON have no control characters, and values keep every byte."""
    output.say_json(CONTROLS)
    output.notify(CONTROLS)
    out, err = (text.decode() for text in capsysbinary.readouterr())
    assert json.loads(out) == CONTROLS
    assert not set(CONTROLS) & set(out + err)
    output.write(bytes(range(256)))
    assert capsysbinary.readouterr().out == bytes(range(256))


@pytest.mark.process
@pytest.mark.slow
def test_stored_controls_do_not_reach_a_terminal(server: CoordinatorProcess) -> None:
    """Values and documents are escaped there, and a backup is refused."""
    ctl = Ctl(server.url)
    ctl.ok("put", "controls", CONTROLS)
    ctl.ok("config", "put", "controls", json.dumps({"text": CONTROLS}))
    assert ctl.ok("get", "controls") == f"controls\n{CONTROLS}\n"
    assert not set(CONTROLS) & set(ctl.ok("config", "diff", "controls"))
    ctl.ok("config", "put", "controls", json.dumps({"text": "a\x85b\u2028c"}))
    assert '+  "text": "a\\u0085b\u2028c"\n' in ctl.ok("config", "diff", "controls")
    printed = ctl.on_terminal("get", "controls")
    assert "\\u009b" in printed
    assert not set(CONTROLS) & set(printed)
    assert "cannot write a backup to a terminal" in ctl.on_terminal("snapshot", "save", "-")


@pytest.mark.medium
@pytest.mark.parametrize("password", PASSWORDS)
def test_the_server_prints_no_password(
    password: str, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """Neither the settings nor their errors show it, even if it makes the URL malformed."""
    address = f"user:{password}@127.0.0.1:{free_port()}"
    flags = ("--etcd-endpoints", "--oidc-jwks-url", "--advertise-client-urls", "--postgres-url")
    for url in (f"http://{address}", address):
        for flag in flags:
            serve.main(["config", "show", flag, url])
        serve.main(["config", "show", "--engine", "etcd", "--etcd-endpoints", url])
        assert serve.main(["import-etcd", "--from", url, str(tmp_path / "backup")]) == 1
    printed = "".join(capsys.readouterr())
    assert "user:***@" in printed
    assert "s3cret" not in printed


@pytest.mark.parametrize("password", PASSWORDS)
def test_the_sdk_prints_no_password(password: str) -> None:
    """Its errors about URLs do not quote it."""
    url = f"http://user:{password}@127.0.0.1:1"
    for endpoint in (url, [url]):
        with pytest.raises(InvalidRequest) as error:
            Client(endpoint)  # type: ignore[arg-type]
        assert "s3cret" not in str(error.value)
    with pytest.raises((InvalidRequest, ValueError)) as other:
        split_url(url)
    assert "s3cret" not in str(other.value)


@pytest.mark.parametrize("formatter", [LineFormatter(), JsonFormatter()])
def test_log_lines_are_safe(formatter: logging.Formatter) -> None:
    """Both formats mask passwords, and escape control characters."""
    text = f"https://user:s3cret@host/keys postgresql://host/db?password=s3cret {CONTROLS}"
    line = formatter.format(logging.makeLogRecord({"msg": text, "levelname": "INFO"}))
    assert "s3cret" not in line
    assert not set(CONTROLS) & set(line)


def test_urls_without_a_password_are_unchanged() -> None:
    """A port is no password, whatever follows it."""
    text = "http://a:2379/v1/users/ana@example.com http://[::1]:1,http://b:2 web@host/12"
    assert mask_passwords(text) == text
