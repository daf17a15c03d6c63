"""The flags of ``coordinator serve``: one for each setting, the most used ones first."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from coordinator.config import LOG_GROUP, PASSWORDS, resolve, setting_fields
from coordinator.config.values import (
    count,
    duration_ms,
    flag_text,
    interval_ms,
    size_bytes,
    with_unit,
)

if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping

    from coordinator.config import Config

MOST_USED: Final = "Common settings"
FIRST: Final = (
    "data-dir",
    "listen-client-urls",
    "advertise-client-urls",
    "require-auth",
    "name",
    "initial-cluster",
    "log-level",
)
"""The most used flags; the others follow, in the groups of their settings."""
KINDS_BY_READER: Final = {
    duration_ms: "DURATION",
    interval_ms: "DURATION",
    size_bytes: "SIZE",
    count: "N",
}
KINDS_BY_ENDING: Final = {
    "-file": "FILE",
    "-dir": "DIR",
    "-urls": "URL,...",
    "-endpoints": "URL,...",
    "-origins": "URL,...",
    "-hosts": "HOST,...",
    "-networks": "NETWORK,...",
    "-zones": "DOMAIN,...",
    "-suites": "SUITE,...",
    "-url": "URL",
    "oidc-issuer": "URL",
    "-hostname": "HOST",
    "-srv": "DOMAIN",
    "-cluster": "NAME=URL,...",
    "-retention": "DURATION",
    "auth-token": "simple|jwt,...",
    "-token": "TOKEN",
    "discovery": "URL",
}
"""The metavar of a text setting, by the ending of its flag; ``NAME`` otherwise."""


def add_settings(parser: argparse.ArgumentParser) -> None:
    """Add a flag for each setting, and ``--config-file``."""
    settings = setting_fields()
    most_used = parser.add_argument_group(MOST_USED)
    for flag in FIRST:
        _add(most_used, flag, settings.pop(flag))
    most_used.add_argument("--config-file", metavar="FILE", help="TOML file with settings")
    groups: dict[str, Any] = {}
    for flag, setting in settings.items():
        name = setting.metadata["group"]
        if name not in groups:
            groups[name] = parser.add_argument_group(name)
        _add(groups[name], flag, setting)


def add_log_settings(parser: argparse.ArgumentParser) -> None:
    """Add the flags that configure a shared log."""
    for flag, setting in setting_fields().items():
        if setting.metadata["group"] == LOG_GROUP:
            _add(parser, flag, setting)


def log_config(arguments: argparse.Namespace, environment: Mapping[str, str]) -> Config:
    """Resolve only the shared-log settings, from `add_log_settings` flags and the environment.

    Raises:
        ConfigError: The settings are invalid.
    """
    flags: dict[str, str] = {}
    variables = {f"COORDINATOR_{name.upper()}{end}" for name in PASSWORDS for end in ("", "_FILE")}
    for flag, setting in setting_fields().items():
        if setting.metadata["group"] == LOG_GROUP:
            variables.add("COORDINATOR_" + setting.name.upper())
            if (text := getattr(arguments, setting.name)) is not None:
                flags[flag] = text
    return resolve(flags, {name: text for name, text in environment.items() if name in variables})


def _add(group: Any, flag: str, setting: Any) -> None:
    default = default_of(setting)
    text = f"{setting.metadata['help']} [{default}]" if default else setting.metadata["help"]
    options: dict[str, Any] = {"help": text.replace("%", "%%"), "metavar": kind_of(flag, setting)}
    if isinstance(setting.default, bool):
        # As with etcd, a switch may stand alone or carry a value.
        options |= {"nargs": "?", "const": "true"}
    group.add_argument(f"--{flag}", dest=setting.name, **options)


def kind_of(flag: str, setting: Any) -> str:
    """Return the metavar of a flag, such as ``DURATION``."""
    if isinstance(setting.default, bool):
        return "true|false"
    if choices := setting.metadata["choices"]:
        return "|".join(filter(None, choices))
    if kind := KINDS_BY_READER.get(setting.metadata["read"]):
        return kind
    return next((kind for end, kind in KINDS_BY_ENDING.items() if flag.endswith(end)), "NAME")


def default_of(setting: Any) -> str:
    """Format the default of a setting with its unit; empty if there is none."""
    value = setting.default
    return with_unit(value, setting.metadata["read"]) if type(value) is int else flag_text(value)
