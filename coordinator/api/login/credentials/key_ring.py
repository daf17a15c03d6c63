"""Holds the keys that sign and verify tokens, and reloads those that may change.

They come from the files of ``--auth-token`` or from a secret that all members share. Tokens of an
external issuer are verified with the keys that it publishes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from coordinator.api.login.credentials.jwt import kid_of, looks_like_jwt
from coordinator.api.login.credentials.oidc import FETCH_SECONDS, fetch_key_set, load_key_set
from coordinator.api.login.credentials.proof import CredentialRefused
from coordinator.api.login.credentials.shared_secrets import choose_secret, is_due, new_secret
from coordinator.api.login.credentials.token_key import InvalidKey, TokenKey
from coordinator_sdk.errors import Conflict, Unavailable
from coordinator_sdk.trust import pem_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from coordinator.config import Config
    from coordinator.config.tokens import TokenSetting

logger = logging.getLogger("coordinator.credentials")

REFRESH_MS: Final = 60_000
"""Interval at which key files and URLs are reloaded."""
RETRY_MS: Final = 5_000
"""The interval after a failure, and between reloads caused by an unknown key id."""


class KeyRing:
    """The keys that sign and verify tokens.

    Args:
        config: The settings.
        setting: The parsed ``--auth-token``.
        secrets: Returns the secrets that the members share, by name.
        clock_ms: Returns Unix time.
        share: Replicates a secret to all members, given its name and value.
        on_refresh: Called after each reload of files and URLs.

    Attributes:
        external: The keys of the external issuer, by name.

    Raises:
        InvalidKey: A key that the settings name can't be used.
    """

    def __init__(
        self,
        config: Config,
        setting: TokenSetting,
        secrets: Callable[[], Mapping[str, bytes]],
        clock_ms: Callable[[], int],
        share: Callable[[str, bytes], Awaitable[None]],
        on_refresh: Callable[[], None],
    ) -> None:
        self._config = config
        self._setting = setting
        self._secrets = secrets
        self._clock_ms = clock_ms
        self._share = share
        self._on_refresh = on_refresh
        self.external: dict[str, TokenKey] = {}
        self._from_files: dict[str, TokenKey] = {}
        self._signing: TokenKey | None = None
        self._shared: dict[str, TokenKey] = {}
        self._refresh_at_ms = 0 if config.oidc_jwks_url else clock_ms() + REFRESH_MS
        self._retry_ms = 0
        self._refreshes_again = False
        self._refreshing: asyncio.Task[None] | None = None
        self._sharing: asyncio.Task[None] | None = None
        self._load()

    # ------------------------------------------------------------ the keys

    def own(self) -> dict[str, TokenKey]:
        """Return the keys of this cluster by name."""
        if not self._setting.is_shared:
            return self._from_files
        if self.has_new_secrets():
            from coordinator.api.login.credentials.keys import secret_key

            secrets = self._secrets().items()
            self._shared = {name: secret_key(secret, name) for name, secret in secrets}
        return self._shared

    def has_new_secrets(self) -> bool:
        """Return whether the shared secrets have changed since the last call of `own`."""
        return list(self._secrets()) != list(self._shared)

    def has(self, kid: str) -> bool:
        """Return whether there is a key of this name."""
        return kid in self.external or kid in self.own()

    def public_keys(self) -> dict[str, Any]:
        """Return the public keys that tokens are verified with, as a JSON Web Key Set."""
        return {"keys": [key.public for key in self.own().values() if key.public is not None]}

    def signing_key(self) -> TokenKey:
        """Return the key to sign tokens with.

        Raises:
            Conflict: The settings name none.
            Unavailable: The shared secret has not reached this member yet.
        """
        if self._setting.is_shared:
            return self.own()[self.secret_name()]
        if self._signing is None:
            raise Conflict(
                "this member has no key to sign tokens with: --auth-token lacks priv-key"
            )
        return self._signing

    def secret_name(self) -> str:
        """Return the name of the shared secret to sign tokens with.

        Raises:
            Unavailable: The shared secret has not reached this member yet.
        """
        name = choose_secret(self._secrets(), self._clock_ms())
        if not name:
            raise Unavailable("the members share no secret to sign tokens with yet; try again")
        return name

    # ------------------------------------------------------------ sharing a secret

    async def ensure_shared_secret(self) -> None:
        """Create and replicate a signing secret, if one is needed or due for rotation."""
        secrets = self._secrets()
        if not self._setting.is_shared or not is_due(secrets, self._clock_ms()):
            return
        if self._sharing is None:
            self._sharing = asyncio.ensure_future(self._share_new())
        if not secrets:
            await asyncio.shield(self._sharing)

    async def _share_new(self) -> None:
        try:
            await self._share(*new_secret(self._clock_ms()))
        except Exception as error:
            if not self._secrets():
                raise
            logger.warning("could not share a new token secret, keeping the old one: %s", error)
        finally:
            self._sharing = None

    # ------------------------------------------------------------ reloading

    def tick(self) -> None:
        """Start a reload of the keys if one is due; never blocks."""
        if _is_over(self._clock_ms(), self._refresh_at_ms, REFRESH_MS):
            self._refresh()

    def reload_for_unknown_key(self) -> None:
        """Reload the keys because a token names an unknown one, which may be new.

        At most once per `RETRY_MS`, so that made-up key ids can't cause constant reloads.
        """
        now_ms = self._clock_ms()
        if _is_over(now_ms, self._retry_ms, RETRY_MS):
            self._retry_ms = now_ms + RETRY_MS
            # A reload in progress may have started before the key was published.
            self._refreshes_again = self._refreshing is not None
            self._refresh()

    async def wait_for_key(self, credential: str) -> None:
        """Wait for a reload in progress, if a token names a key that is not known yet."""
        for _ in range(2):  # A second reload may follow; see `reload_for_unknown_key`.
            refreshing = self._refreshing
            if refreshing is None or not looks_like_jwt(credential):
                return
            with contextlib.suppress(CredentialRefused):
                if self.has(kid_of(credential)):
                    return
                await asyncio.wait((refreshing,), timeout=FETCH_SECONDS)

    def _refresh(self) -> None:
        if self._refreshing is not None:
            return
        if self._setting.is_shared and not self._config.oidc_issuer:
            self._refresh_at_ms = self._clock_ms() + REFRESH_MS
            return
        self._refreshing = asyncio.get_running_loop().create_task(self._load_and_fetch())

    async def _load_and_fetch(self) -> None:
        pause_ms = REFRESH_MS
        try:
            await asyncio.to_thread(self._load)
            url = self._config.oidc_jwks_url
            if url:
                self.external = await asyncio.to_thread(fetch_key_set, url)
        except InvalidKey as error:
            # Keep the previous keys, so that a half-written file locks nobody out.
            logger.warning("could not read the keys of tokens, keeping the old ones: %s", error)
            pause_ms = RETRY_MS
        finally:
            self._on_refresh()
            self._refresh_at_ms = self._clock_ms() + pause_ms
            self._refreshing = None
            if self._refreshes_again:
                self._refreshes_again = False
                self._refresh()

    def _load(self) -> None:
        self._from_files, self._signing = load_keys(self._setting)
        file = self._config.oidc_jwks_file
        if file:
            try:
                self.external = load_key_set(file)
            except InvalidKey as error:
                raise InvalidKey(f"--oidc-jwks-file {file}: {error}") from None

    def close(self) -> None:
        """Cancel the background tasks."""
        for task in (self._refreshing, self._sharing):
            if task is not None:
                task.cancel()


def _is_over(now_ms: int, until_ms: int, pause_ms: int) -> bool:
    """Return whether a pause is over; also True if the clock was set back since it began."""
    return not now_ms < until_ms <= now_ms + pause_ms


def load_keys(setting: TokenSetting) -> tuple[dict[str, TokenKey], TokenKey | None]:
    """Read the keys that a setting names.

    Returns:
        The verification keys by name, and the signing key, or None if there is none.

    Raises:
        InvalidKey: A key can't be used; the message names its file.
    """
    keys: dict[str, TokenKey] = {}
    signing: TokenKey | None = None
    for file in setting.files:
        from coordinator.api.login.credentials import keys as read

        try:
            data = Path(file).read_bytes()
            if setting.sign_method == "HS256":
                key = read.secret_key(data.strip())
            elif file == setting.priv_key:
                key = read.private_key(pem_of(data), setting.sign_method)
            else:
                key = read.public_key(pem_of(data), setting.sign_method)
        except OSError as error:
            raise InvalidKey(f"--auth-token {file}: {error.strerror or error}") from None
        except InvalidKey as error:
            raise InvalidKey(f"--auth-token {file}: {error}") from None
        if key.signing is not None and (file == setting.priv_key or not setting.priv_key):
            signing = signing or key
        if key.kid not in keys or key.signing is not None:
            keys[key.kid] = key
    return keys, signing
