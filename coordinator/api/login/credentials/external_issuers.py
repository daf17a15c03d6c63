"""Verifies the tokens of external issuers, and keeps their users apart.

A token is verified only with the keys of an issuer whose ``iss`` and audience it names. Each issuer
of the issuers file owns the user names that start with its name and a colon, and no others.
"""

from __future__ import annotations

import asyncio
import re
from functools import partial
from typing import TYPE_CHECKING, Final

from coordinator.api.login.credentials import jwt
from coordinator.api.login.credentials.oidc import EmptyKeySet, fetch_key_set, load_key_set
from coordinator.api.login.credentials.proof import (
    CredentialRefused,
    IssuerUnreachable,
    UntrustedSignature,
)
from coordinator.api.login.credentials.reloader import Reloader
from coordinator.api.login.credentials.token_key import InvalidKey, TokenKey
from coordinator_sdk.protocol.auth import DEFAULT_ISSUER, ROOT

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from coordinator.config.issuers import IssuerSettings

_CONTROL: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")


class ExternalIssuer:
    """One issuer and its keys.

    Args:
        settings: Its settings.
        clock_ms: Returns Unix time.
        on_removal: Called with a key's description when that key was removed or replaced.

    Attributes:
        keys: Its keys by name; empty until they have been fetched.
        reloader: Keeps the keys current.

    Raises:
        InvalidKey: Its key file can't be used.
    """

    def __init__(
        self,
        settings: IssuerSettings,
        clock_ms: Callable[[], int],
        on_removal: Callable[[str], None],
    ) -> None:
        self.settings = settings
        self._on_removal = on_removal
        self._has_had_keys = False
        self.keys: dict[str, TokenKey] = {}
        if settings.jwks_file:
            self._use(self._load())
        what = f"the keys of the issuer {settings.name}"
        self.reloader = Reloader(what, self._load, self._use, clock_ms, is_loaded=bool(self.keys))

    def has(self, kid: str) -> bool:
        """Return whether it has a key of this name."""
        return kid in self.keys

    def verify(self, token: str, now_ms: int) -> jwt.Claims:
        """Verify one of its tokens.

        Raises:
            CredentialRefused: The token is not valid.
        """
        settings = self.settings
        if not self.has(jwt.kid_of(token)):
            self.reloader.reload_for_unknown_key()
            if self.reloader.failure or not self._has_had_keys:
                raise IssuerUnreachable(f"the keys of the issuer {settings.name} cannot be read")
        issuer = jwt.Issuer(settings.issuer, settings.audience, self.keys, settings.user_claim)
        return jwt.verify(token, issuer, now_ms / 1000)

    def _load(self) -> dict[str, TokenKey]:
        settings = self.settings
        try:
            if settings.jwks_url:
                return fetch_key_set(settings.jwks_url, settings.token_file, settings.ca_file)
            return load_key_set(settings.jwks_file)
        except InvalidKey as error:
            if isinstance(error, EmptyKeySet) and self._has_removed_last_key(error):
                return {}
            if settings.jwks_url:
                raise
            is_flag = settings.name == DEFAULT_ISSUER
            setting = "--oidc-jwks-file" if is_flag else f"[{settings.name}] jwks-file"
            raise InvalidKey(f"{setting} {settings.jwks_file}: {error}") from None

    def _has_removed_last_key(self, error: EmptyKeySet) -> bool:
        """Whether to believe an empty key set, which ends every stream of the issuer's users."""
        if not self._has_had_keys:
            return False
        # One empty answer from a server may be a brief fault, so the retry must confirm it.
        is_confirmed = not self.keys or self.reloader.failure == str(error)
        return is_confirmed or not self.settings.jwks_url

    def _use(self, keys: dict[str, TokenKey]) -> None:
        former, self.keys = self.keys, keys
        self._has_had_keys = True
        for kid, key in former.items():
            if kid not in keys or keys[kid].public != key.public:
                self._on_removal(f"{kid!r} of the issuer {self.settings.name}")


class ExternalIssuers:
    """All external issuers; the arguments and errors are those of `ExternalIssuer`.

    Attributes:
        by_name: The issuers.
    """

    def __init__(
        self,
        settings: Sequence[IssuerSettings],
        clock_ms: Callable[[], int],
        on_removal: Callable[[str], None],
    ) -> None:
        self.by_name = {each.name: ExternalIssuer(each, clock_ms, on_removal) for each in settings}

    def named_by(self, token: str) -> list[ExternalIssuer]:
        """Return the issuers whose ``iss`` and audience a token names, without verifying it.

        Raises:
            CredentialRefused: The token is malformed.
        """
        if not self.by_name:
            return []
        name, audiences = jwt.issuer_and_audiences(token)
        return [
            issuer
            for issuer in self.by_name.values()
            if issuer.settings.issuer == name and issuer.settings.audience in audiences
        ]

    def verify(self, token: str, now_ms: int) -> tuple[str, str, jwt.Claims]:
        """Verify a token; return the name of its issuer, its user and its claims.

        Raises:
            CredentialRefused: The token is not valid.
        """
        refusal: CredentialRefused | None = None
        for issuer in self.named_by(token):
            try:
                claims = issuer.verify(token, now_ms)
            except CredentialRefused as refused:
                refusal = refusal if isinstance(refusal, IssuerUnreachable) else refused
            else:
                return issuer.settings.name, self._user_of(issuer, claims.subject), claims
        raise refusal or UntrustedSignature(self._mismatch(token))

    def _mismatch(self, token: str) -> str:
        """Say why a token names no issuer; this quotes the settings, and never the token."""
        if not self.by_name:
            return "it is signed with an unknown key, and no external issuer is configured"
        name, _ = jwt.issuer_and_audiences(token)
        issuers = [issuer.settings for issuer in self.by_name.values()]
        if audiences := [repr(each.audience) for each in issuers if each.issuer == name]:
            return f"its audience (aud) is unknown; expected {' or '.join(audiences)}"
        names = " or ".join(repr(each.issuer) for each in issuers)
        return f"its key is not this cluster's, and its issuer (iss) is unknown; expected {names}"

    def _user_of(self, issuer: ExternalIssuer, subject: str) -> str:
        user = issuer.settings.user_prefix + subject
        if user == ROOT:
            raise CredentialRefused("an external issuer's token cannot be used to log in as root")
        if _CONTROL.search(user):
            raise CredentialRefused("its user name contains control characters")
        owner, colon, _ = user.partition(":")
        if colon and owner in self.by_name and owner not in (issuer.settings.name, DEFAULT_ISSUER):
            raise CredentialRefused(f"its user name belongs to the issuer {owner}")
        return user

    def tick(self) -> None:
        """Start the reloads that are due; never blocks."""
        for issuer in self.by_name.values():
            issuer.reloader.tick()

    async def wait_for_key(self, token: str, kid: str) -> None:
        """Wait for the reloads in progress of the issuers that a token names, and no others.

        Raises:
            CredentialRefused: The token is malformed.
        """
        issuers = self.named_by(token)
        if not any(issuer.has(kid) for issuer in issuers):
            await asyncio.gather(*(each.reloader.wait(partial(each.has, kid)) for each in issuers))

    def close(self) -> None:
        """Abandon the reloads in progress."""
        for issuer in self.by_name.values():
            issuer.reloader.close()
