"""Prints the public surface: the SDK's exports, flags and settings, which the manual shows, and the
fields of the protocol, which released clients send.

Run with the packages of a release. For each name there is what it accepts, and what it demands.
"""

from __future__ import annotations

import argparse
import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Iterator
from typing import Any

import coordinator_sdk
from coordinator.cli import coordctl, serve
from coordinator.cli.etcd import translate
from coordinator.config import ConfigError, setting_fields
from coordinator_sdk import errors
from tests.compat.etcd_v3.etcd_flags import SWITCHES, WITH_VALUE

Surface = dict[str, tuple[dict[str, Any], list[str]]]
"""What each name accepts and demands."""
MADE_BY_THE_SDK = {
    "Consumer",
    "Questions",
    "ReceivedMessage",
    "ScheduledRun",
    "ServiceTransport",
    "SyncServiceTransport",
}
"""The manual shows the methods of these classes, but not their constructors."""


def sdk() -> Surface:
    """What public modules export, with its arguments, and the fields of what is sent."""
    found: Surface = {}
    for spec in pkgutil.walk_packages(coordinator_sdk.__path__, "coordinator_sdk."):
        path = spec.name
        if "._" in path:
            continue
        module = importlib.import_module(path)
        if ".protocol" in path:
            for name, member in vars(module).items():
                fields = getattr(member, "__struct_fields__", ())  # in their order on the wire
                if fields:
                    found[f"{path}.{name}"] = ({field: at for at, field in enumerate(fields)}, [])
        else:
            for name in getattr(module, "__all__", ()):
                found |= dict(_described(f"{path}.{name}", getattr(module, name)))
    for name in coordinator_sdk.__all__:
        found |= dict(_described(name, getattr(coordinator_sdk, name)))
    return found


def _described(name: str, member: Any) -> Iterator[tuple[str, tuple[dict[str, Any], list[str]]]]:
    if inspect.isclass(member):
        if issubclass(member, errors.CoordinatorError):
            yield f"{name} error", ({"code": member.code, "status": member.http_status}, [])
        for own, value in inspect.getmembers_static(member):
            method = getattr(value, "__func__", value)
            # The manual does not show a second name of a private method either.
            if own.startswith("_") or (inspect.isfunction(method) and method.__name__[0] == "_"):
                continue
            if inspect.isfunction(method):
                yield from _described(f"{name}.{own}", method)
            else:  # a property, a field or a constant
                yield f"{name}.{own}", ({}, [])
        # A program cannot call a constructor that needs the client's internal connection.
        is_internal = (
            "ClusterConnection" in getattr(member.__init__, "__annotations__", {}).values()
        )
        member = None if is_internal or member.__name__ in MADE_BY_THE_SDK else member.__init__
    else:
        yield name, ({}, [])
    if inspect.isfunction(member):
        parameters = [*inspect.signature(member).parameters.values()]
        places = {
            one.name: place if one.kind == one.POSITIONAL_OR_KEYWORD else one.kind.description
            for place, one in enumerate(parameters)
        }
        demanded = [
            one.name
            for one in parameters
            if one.default is one.empty and one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
        ]
        yield name, (places, demanded)


def flags(name: str, parser: argparse.ArgumentParser) -> Surface:
    """Commands with their flags: whether each takes a value, and what it is unless given."""
    found: Surface = {name: ({}, [])}
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for word, below in action.choices.items():
                found |= flags(f"{name} {word}", below)
        for flag in action.option_strings:
            found[name][0][flag] = [action.nargs, action.const]
            if action.required:
                found[name][1].append(flag)
    return found


def settings() -> Surface:
    """Settings of a server, with their defaults."""
    return {
        "settings": ({name: repr(one.default) for name, one in setting_fields().items()}, []),
    }


def etcd_flags() -> Surface:
    """What `coordinator-etcd` makes of each flag of etcd."""
    found: dict[str, Any] = {}
    defaults = translate([], {}).flags
    for flag, value in [(flag, "true") for flag in SWITCHES] + [(flag, "7") for flag in WITH_VALUE]:
        try:
            translated = translate([f"--{flag}={value}"], {})
            own = dict(translated.flags.items() - defaults.items())
            found[flag] = translated._asdict() | {"flags": own}
        except (ConfigError, OSError) as error:
            found[flag] = str(error)
    return {"coordinator-etcd": (found, []), "coordinator-etcd defaults": (defaults, [])}


if __name__ == "__main__":
    names = sdk() | settings() | etcd_flags()
    names |= flags("coordctl", coordctl.build_parser())
    names |= flags("coordinator", serve.build_parser())
    json.dump(names, sys.stdout, default=repr)
