"""Build the `Context` of a command from the global flags and the environment, as etcdctl does."""

from __future__ import annotations

import argparse
import os
from typing import TYPE_CHECKING, Any

from coordinator.cli.command import TRUE, Context
from coordinator.cli.errors import UNSUPPORTED, CommandError, UsageError
from coordinator.cli.values import seconds
from coordinator_sdk import TLS, ApiKey, InvalidRequest, Password, Token
from coordinator_sdk.client import endpoints_of, namespace_of
from coordinator_sdk.credentials import _with_source, secret_of, token_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from coordinator_sdk.credentials import Credential

OWN_PREFIXES = ("COORDCTL_", "COORDINATOR_")
ETCD_PREFIX = "ETCDCTL_"
PREFIXES = (*OWN_PREFIXES, ETCD_PREFIX)
SECRETS = frozenset(("user", "password", "token", "api_key", "new_user_password"))
"""Flags whose values never appear in messages."""


def context_of(parsed: argparse.Namespace) -> Context:
    """Build the context from flags, environment and defaults."""
    _check_text(parsed)
    settings = Settings(parsed)
    write_out = settings.own("write_out", "simple")
    formats = parsed.formats
    if write_out not in formats:
        supported = " or ".join((", ".join(formats[:-1]), formats[-1]))
        problem = f"this command cannot print {write_out!r}; use {supported}"
        raise CommandError(f"--write-out: {problem}", UNSUPPORTED)
    addresses = settings.text("endpoints")
    given = (addresses,) if addresses.strip(", ") or settings.flag("endpoints") is not None else ()
    try:
        tls = tls_of(settings)
        has_tls = tls is not None or not settings.switch("insecure_transport", True)
        endpoints = [each.url for each in endpoints_of(given, has_tls=has_tls)]
        credential, prompt_user = credential_of(settings)
    except InvalidRequest as error:
        raise UsageError(str(error)) from None
    return Context(
        flags=parsed,
        args=parsed.args,
        dashed=parsed.dashed,
        endpoints=endpoints,
        dial_timeout=_duration(settings, "dial_timeout", "2s"),
        command_timeout=_duration(settings, "command_timeout", "5s"),
        write_out=write_out,
        hex=settings.own("hex").lower() in TRUE,
        namespace=settings.own("namespace", namespace_of(os.environ)),
        tls=tls,
        credential=credential,
        prompt_user=prompt_user,
        srv_domain="" if addresses else settings.own("discovery_srv"),
        srv_name=settings.own("discovery_srv_name"),
        allow_insecure=settings.switch("insecure_discovery", True) and not has_tls,
    )


def _check_text(parsed: argparse.Namespace) -> None:
    """Reject invalid UTF-8 everywhere except in keys and payloads."""
    args = parsed.args[: parsed.text_args]
    for name, value in (*vars(parsed).items(), *(("argument", arg) for arg in args)):
        for text in value if isinstance(value, list) and name != "args" else [value]:
            if isinstance(text, str) and not text.isascii():
                try:
                    text.encode()
                except UnicodeEncodeError:
                    shown = repr(text.encode("utf-8", "surrogateescape"))
                    if name in SECRETS or getattr(parsed, "hides_args", False):
                        shown = "a secret"
                    raise UsageError(f"{name}: {shown} is not UTF-8") from None


def _duration(settings: Settings, name: str, default: str) -> float:
    duration = settings.flag(name)
    try:
        duration = seconds(settings.own(name, default)) if duration is None else duration
        if duration <= 0:
            raise argparse.ArgumentTypeError("must be positive")
    except argparse.ArgumentTypeError as error:
        raise UsageError(f"--{name.replace('_', '-')}: {error}") from None
    return float(duration)


class Settings:
    """Looks up a setting in the flags, and then in the environment."""

    def __init__(self, parsed: argparse.Namespace) -> None:
        self._parsed = parsed

    def flag(self, name: str) -> Any:
        """Return the value of a flag; None if it was not given."""
        return getattr(self._parsed, name, None)

    def own(self, name: str, default: str = "") -> str:
        """Return a text setting of coordctl alone, ignoring the ``COORDINATOR_`` variables."""
        return self.text(name, default, ("COORDCTL_", "ETCDCTL_"))

    def text(self, name: str, default: str = "", prefixes: Sequence[str] = PREFIXES) -> str:
        """Return a text setting; ``default`` if it is not set."""
        if (value := self.flag(name)) is not None:
            return str(value)
        return next(filter(None, (self.variable(prefix, name) for prefix in prefixes)), default)

    def switch(self, name: str, default: bool) -> bool:
        """Return a boolean setting."""
        if (value := self.flag(name)) is not None:
            return bool(value)
        text = self.text(name)
        return text.lower() in TRUE if text else default

    def variable(self, prefix: str, name: str) -> str:
        """Read an environment variable; for a secret also the file named by ``NAME_FILE``.

        Raises:
            InvalidRequest: That file can't be read.
        """
        variable = f"{prefix}{name.upper()}"
        if name in SECRETS:
            return secret_of(os.environ, variable)
        return os.environ.get(variable, "").strip()

    def credential_prefixes(self) -> Sequence[str]:
        """Return the prefixes of the variables whose secrets are meant for the endpoints in use.

        One shell may be set up for both an etcd cluster and a Coordinator cluster.
        """
        in_use, etcds = self.text("endpoints"), self.variable(ETCD_PREFIX, "endpoints")
        if self.flag("endpoints") is None and not self.text("endpoints", "", OWN_PREFIXES):
            return (ETCD_PREFIX,) if etcds else PREFIXES
        is_etcds = _addresses(in_use) <= _addresses(etcds) if etcds else self.flag("endpoints")
        return PREFIXES if is_etcds else OWN_PREFIXES


def _addresses(endpoints: str) -> set[str]:
    return {url.strip(" /").rpartition("://")[2] for url in endpoints.split(",")}


def tls_of(settings: Settings) -> TLS | None:
    """Build the TLS options; None if none are set.

    Raises:
        InvalidRequest: There is a key without a certificate.
    """
    ca, cert, key = (settings.text(name) or None for name in ("cacert", "cert", "key"))
    skips_verify = settings.switch("insecure_skip_tls_verify", False)
    if key and not cert:
        raise InvalidRequest("--key: requires --cert", field="tls.key")
    return TLS(ca, cert, key, verify=not skips_verify) if ca or cert or skips_verify else None


def credential_of(settings: Settings) -> tuple[Credential | None, str]:
    """Build the credential with which coordctl logs in.

    Returns:
        The credential or None, and the user whose password must be prompted for, if any.

    Raises:
        InvalidRequest: More than one is given.
    """
    kinds = ("api_key", "token", "user")
    kinds_in_use = [kind for kind in kinds if settings.flag(kind)]
    if len(kinds_in_use) > 1:
        raise InvalidRequest("--user, --token and --api-key are mutually exclusive", field="user")
    if kinds_in_use:
        return _credential(settings, kinds_in_use[0], settings.flag(kinds_in_use[0]))
    for prefix in settings.credential_prefixes():
        for kind in kinds:
            if kind == "token" and (token := token_of(os.environ, f"{prefix}TOKEN")):
                return token, ""
            if value := settings.variable(prefix, kind):
                if kind == "api_key":
                    return _with_source(ApiKey(value), os.environ, f"{prefix}API_KEY"), ""
                return _credential(settings, kind, value)
    return None, ""


def _credential(settings: Settings, kind: str, value: str) -> tuple[Credential | None, str]:
    if kind == "api_key":
        return ApiKey(value), ""
    if kind == "token":
        return Token(value), ""
    if password := settings.flag("password"):
        return Password(value, password), ""
    user, colon, password = value.partition(":")
    if colon:
        return Password(user, password), ""
    if settings.flag("password") is None:
        for prefix in settings.credential_prefixes():
            if password := settings.variable(prefix, "password"):
                return _with_source(Password(user, password), os.environ, f"{prefix}PASSWORD"), ""
    return None, user
