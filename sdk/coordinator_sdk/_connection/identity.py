"""The client's credential: which request (the *proof*) presents it, and when to renew it.

No loop and no socket; time, in seconds of the client's clock, and randomness are passed in. The
only outside code called from here is the function of a `Token`, and the only input a secret file.
"""

from __future__ import annotations

import inspect
import time
from typing import TYPE_CHECKING, Any

from ..credentials import ApiKey, Credential, Password, Token
from ..errors import (
    Conflict,
    ConnectFailed,
    CoordinatorError,
    InvalidRequest,
    PermissionDenied,
    Unauthenticated,
)
from ..protocol.auth import (
    AUTH_NOT_ENABLED,
    PERMISSION_DENIED,
    Identity,
    Login,
    LoginResult,
    Reauthenticate,
)

if TYPE_CHECKING:
    from collections.abc import Callable

Proof = Login | Reauthenticate

NEVER = float("inf")
RENEW_FROM, RENEW_SPREAD = 0.5, 0.25
"""The fraction of a token's lifetime after which it is renewed, and the jitter on that, so that
clients that started together do not all renew at once."""
RECHECK_SECONDS_MIN, RECHECK_SECONDS_MAX = 0.25, 60.0
"""Bounds on the pause before a token function that returned the old token is called again."""
GRACE_SECONDS = 3.0
"""How long a member keeps the streams of a connection whose token has expired."""
PASSWORD_FILE_SECONDS = 2.0
"""How long streams wait for a password file, which is updated after the password has changed."""

_ADVICE: dict[type[Any], str] = {
    type(None): "authentication is enabled: pass auth=Password(...), Token(...) or ApiKey(...)",
    Password: "check the user and the password in auth=Password(...)",
    Token: (
        "the token in auth=Token(...) is invalid or has expired: pass a new token, or a function "
        "that returns one"
    ),
    ApiKey: (
        "the key in auth=ApiKey(...) is invalid, revoked or expired: create a new one with "
        "`coordctl api-key create`"
    ),
}


class _SharedCredential:
    """A client's credential, which all its connections share, because a password can change.

    Attributes:
        given: The credential with which the client was created.
        current: The credential to present.
        next_password: The password of a change whose outcome is unknown; empty for none.
        file_secret: What the credential's file held when it was last readable.
    """

    def __init__(self, given: Credential | None) -> None:
        self.given = self.current = given
        self.next_password = ""
        self.file_secret = ""

    def reread(self) -> str:
        """Adopt the secret in the credential's file if that has changed; return `file_secret`."""
        given = self.given
        secret = "" if given is None else given._read_file()
        if secret.strip() and secret != self.file_secret:
            self.file_secret = secret
            if isinstance(given, Password):
                self.current = Password(given.user, secret)
            elif isinstance(given, ApiKey):
                self.current = ApiKey(secret)
        return self.file_secret


class CredentialProvider:
    """Builds the requests that authenticate the client, and caches its token.

    Attributes:
        is_anonymous: Whether the cluster declined the proof because authentication is off.
    """

    def __init__(self, auth: Credential | None, random: Callable[[], float]) -> None:
        if not isinstance(auth, Credential | None):
            raise InvalidRequest(
                "auth: expected Password(...), Token(...), ApiKey(...) or None", field="auth"
            )
        self._credential = _SharedCredential(auth)
        self._random = random
        self._tried_file_secret = ""
        self._token = ""
        self._stale_token = ""
        """The token that was last dropped from the cache; a parallel attempt may still send it."""
        self._renew_at = self._expires_at = NEVER
        self.is_anonymous: bool = False

    def share_credential(self, other: CredentialProvider) -> None:
        """Follow the password changes of another provider, if it was given the same credential."""
        if self._credential.given == other._credential.given:
            self._credential = other._credential

    @property
    def _auth(self) -> Credential | None:
        return self._credential.current

    @property
    def has_secret(self) -> bool:
        """Whether the client has a credential."""
        return self._credential.given is not None

    @property
    def has_file(self) -> bool:
        """Whether the credential comes from a file."""
        given = self._credential.given
        return given is not None and bool(given._path)

    def has_file_changed(self) -> bool:
        """Return whether the credential's file has changed since the last proof."""
        return self._credential.reread() != self._tried_file_secret

    async def proof(self, at: float, *, is_renewal: bool = False) -> Proof | None:
        """Return the request that authenticates the client; None if it has no credential.

        Args:
            at: The time.
            is_renewal: Whether to ignore the cached token.

        Raises:
            ConnectFailed: The token function raised; it may work later.
            Unauthenticated: The token function returned no token.
        """
        self._tried_file_secret = self._credential.reread()
        auth = self._auth
        if auth is None:
            return None
        if self._token and at < self._renew_at and not is_renewal:
            return Reauthenticate(self._token)
        if isinstance(auth, Password):
            return Login(auth.user, auth.password)
        try:
            token = auth.key.strip() if isinstance(auth, ApiKey) else await _fetch_token(auth)
        except ConnectFailed:
            if self._token and at < self._expires_at and not is_renewal:
                return Reauthenticate(self._token)
            raise
        if token == self._stale_token:
            self._stale_token = ""  # The credential has no newer token, so a refusal is final.
        return Reauthenticate(token)

    def accepted(self, proof: Proof, result: LoginResult | Identity, at: float) -> None:
        """Cache the token of an accepted proof, and schedule its renewal.

        Args:
            proof: The request.
            result: The answer.
            at: When the proof was sent.
        """
        self.is_anonymous = False
        token = result.token if isinstance(result, LoginResult) else _token_of(proof)
        if token == self._token:
            if at >= self._renew_at:
                # The issuer has not rotated it yet: a kubelet waits for 80 % of its lifetime.
                pause = min((self._expires_at - at) / 4, RECHECK_SECONDS_MAX)
                self._renew_at = at + max(pause, RECHECK_SECONDS_MIN)
            return  # The token's expiry is known already.
        self._token = token
        lifetime = NEVER
        if result.expires_ms:
            lifetime = (result.expires_ms - (result.clock_ms or time.time() * 1000)) / 1000
        self._expires_at = at + lifetime
        self._renew_at = at + lifetime * (RENEW_FROM + RENEW_SPREAD * self._random())

    def refused(self, proof: Proof, error: CoordinatorError) -> bool:
        """Handle the refusal of a proof.

        Returns:
            True if that is not a failure: authentication is off, or only the cached token or a
            replaced password was rejected, and another proof can be tried.
        """
        self.is_anonymous = isinstance(error, Conflict) and error.message == AUTH_NOT_ENABLED
        if self.is_anonymous:
            self._token = ""
            self._renew_at = NEVER
            return True
        token = _token_of(proof)
        if token and self._is_renewable and isinstance(error, Unauthenticated):
            if token == self._token:
                self._drop_token()
            return token == self._stale_token
        if isinstance(proof, Login) and isinstance(error, Unauthenticated):
            if self._credential.next_password and self.password_of(proof.user) == proof.password:
                self.replace_password(proof.user, self._credential.next_password)
            return self.password_of(proof.user) != proof.password
        return False

    def _drop_token(self) -> None:
        self._stale_token = self._token or self._stale_token
        self._token = ""

    def password_of(self, user: str) -> str:
        """Return the password with which the client logs in as a user; empty if it does not."""
        auth = self._auth
        return auth.password if isinstance(auth, Password) and auth.user == user else ""

    def expect_password(self, user: str, password: str) -> None:
        """Try a new password once the present one is refused; an empty one cancels that.

        The answer to a change of the client's own password may be late or lost.
        """
        if self.password_of(user):
            self._credential.next_password = password

    def replace_password(self, user: str, password: str) -> None:
        """Log in with a new password from now on, if the client logs in as that user."""
        if self.password_of(user):
            self._credential.current = Password(user, password)
            self._credential.next_password = ""
            self._drop_token()
            self._renew_at = 0.0

    def postpone(self, at: float, error: CoordinatorError) -> None:
        """Schedule the next renewal for ``at``, or for never if the credential was rejected.

        A token function may yet return a valid token, so it is tried while that can save streams.
        """
        may_recover = (
            isinstance(self._auth, Token) and at < self._expires_at + GRACE_SECONDS < NEVER
        )
        self._renew_at = NEVER if isinstance(error, Unauthenticated) and not may_recover else at

    def is_due(self, at: float) -> bool:
        """Whether it is time to renew the token."""
        return at >= self._renew_at and self._is_renewable

    def next_at(self) -> float | None:
        """Return when the token is to be renewed; None for never."""
        return self._renew_at if self._renew_at < NEVER and self._is_renewable else None

    @property
    def _is_renewable(self) -> bool:
        return isinstance(self._auth, Password) or self._is_rotatable

    @property
    def _is_rotatable(self) -> bool:
        auth = self._auth
        return self.has_file or (isinstance(auth, Token) and callable(auth.token))

    def rotation_pause(self, error: CoordinatorError) -> float | None:
        """Return the pause before a stream is reopened; None if no new secret can fix its error.

        A member ends the streams of a revoked secret with a denial that names no permission. It
        refuses their reopening as `Unauthenticated`, which makes the client send a new proof.
        """
        is_revoked = isinstance(error, PermissionDenied) and error.message == PERMISSION_DENIED
        if not (is_revoked and self._is_rotatable):
            return None
        may_lag = isinstance(self._auth, Password) and not self.has_file_changed()
        return PASSWORD_FILE_SECONDS if may_lag else 0.0

    def awaits_new_secret(self, error: CoordinatorError) -> bool:
        """Whether a refusal may pass once the file or the function supplies another secret."""
        if isinstance(error, Unauthenticated):
            return self._is_rotatable
        return self.rotation_pause(error) is not None

    @property
    def token(self) -> str:
        """The current token or API key; empty if there is none."""
        return self._token

    def headers(self) -> dict[str, str]:
        """Return the headers that authenticate a plain HTTP request as this client."""
        return {"Authorization": f"Bearer {self._token}"} if self._token else {}

    def advised(self, error: CoordinatorError) -> CoordinatorError:
        """Add advice on how to fix it to an `Unauthenticated`; return other errors unchanged."""
        if not isinstance(error, Unauthenticated) or "reply" in error.details:  # or has it already
            return error
        advice = _ADVICE[type(self._auth)]
        if (given := self._credential.given) is not None and given._path:
            secret = "the user, and the password" if isinstance(given, Password) else "the secret"
            advice = f"check {secret} in the file {given._path!r}"
        if isinstance(self._auth, Password) and self._auth.password.endswith(("\n", "\r")):
            advice += ", which ends with a newline"
        return Unauthenticated(
            f"{error.message}; {advice}", **{**error.details, "reply": error.message}
        )

    def is_wanted(self, error: CoordinatorError) -> bool:
        """Whether a refusal means that the client should authenticate again."""
        if self._auth is None:
            return False
        return isinstance(error, Unauthenticated) or (
            self.is_anonymous and isinstance(error, PermissionDenied)
        )


def _token_of(proof: Proof) -> str:
    return proof.token if isinstance(proof, Reauthenticate) else ""


async def _fetch_token(auth: Token) -> str:
    text: Any = auth.token
    try:
        if inspect.iscoroutinefunction(text):
            text = text()
        elif callable(text):
            from .._threads import run_in_thread  # Loaded only for a synchronous token function.

            text = await run_in_thread(text, is_users=True)
        if inspect.isawaitable(text):
            text = await text
    except Exception as error:
        # Leave out its message, which may contain secrets.
        raise ConnectFailed(
            f"the function in auth=Token(...) failed with {type(error).__name__}"
        ) from error
    if not isinstance(text, str) or not text.strip():
        raise Unauthenticated("the function in auth=Token(...) returned no token", reply="")
    return text.strip()
