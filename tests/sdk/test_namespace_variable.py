"""Every program selects the same namespace from ``COORDINATOR_NAMESPACE``."""

import argparse
import multiprocessing

import pytest

from coordinator.cli import coordctl
from coordinator.cli.global_flags import context_of
from coordinator.cli.server import agent
from coordinator.config import resolve
from coordinator_sdk import Client, sync
from coordinator_sdk.contrib.taskiq import Broker


def of_coordctl(*flags: str) -> str:
    words = [*flags, "lock", "ls"]
    return context_of(coordctl.build_parser(words).parse_known_args(words)[0]).namespace


def of_agent(*flags: str) -> str:
    parser = argparse.ArgumentParser()
    agent.add_arguments(parser)
    return agent.settings_of(parser.parse_args(["--advertise", "127.0.0.1", *flags])).namespace


@pytest.mark.parametrize(
    ("value", "expected"), [("shop", "shop"), ("shop\n", "shop"), ("", "default")]
)
def test_all_programs_agree(monkeypatch: pytest.MonkeyPatch, value: str, expected: str) -> None:
    monkeypatch.setenv("COORDINATOR_NAMESPACE", value)
    clients = (Client(), sync.Client(), Broker().make_client())
    assert {of_coordctl(), of_agent(), *(client.namespace for client in clients)} == {expected}


@pytest.mark.parametrize("name", ["default", "billing"])
def test_an_explicit_choice_wins(monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    """A program that selects its namespace keeps its locks, whatever the environment says."""
    monkeypatch.setenv("COORDINATOR_NAMESPACE", "shop")
    assert Client(namespace=name).namespace == sync.Client(namespace=name).namespace == name
    assert of_coordctl("--namespace", name) == of_agent("--namespace", name) == name
    for variable in ("COORDCTL_NAMESPACE", "ETCDCTL_NAMESPACE"):
        with monkeypatch.context() as patch:
            patch.setenv(variable, name)
            assert of_coordctl() == name


def test_a_forked_child_keeps_the_namespace_of_its_client(monkeypatch: pytest.MonkeyPatch) -> None:
    client = sync.Client()
    monkeypatch.setenv("COORDINATOR_NAMESPACE", "shop")

    def check() -> None:
        client._portal.renew_after_fork()
        assert client.namespace == "default"

    child = multiprocessing.get_context("fork").Process(target=check)
    child.start()
    child.join()
    assert child.exitcode == 0


def test_the_server_starts_in_an_application_s_environment() -> None:
    assert resolve({}, {"COORDINATOR_NAMESPACE": "shop"}).name == "default"
