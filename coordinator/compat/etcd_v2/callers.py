"""Identify the callers of the v2 API, which also accepts HTTP Basic authentication."""

from __future__ import annotations

import base64
import hmac
import secrets
from typing import TYPE_CHECKING, Final

from coordinator.api.http.credentials import (
    authorization_of,
    count_connection,
    is_basic,
    origin_of,
    tls_of,
)
from coordinator.api.login.caller import Caller
from coordinator_sdk.errors import Unauthenticated

if TYPE_CHECKING:
    from starlette.types import Scope

    from coordinator.server.serving import Serving

LOGINS_MAX: Final = 4096


class Callers:
    """Identifies callers. A password counts as one login per connection, not per request."""

    def __init__(self, serving: Serving) -> None:
        self._serving = serving
        self._secret = secrets.token_bytes(32)
        self._logins: dict[tuple[str, bytes], Caller] = {}

    async def identify(self, scope: Scope) -> Caller:
        """Return the caller of a request.

        Raises:
            CoordinatorError: The credential is wrong, or its user has reached a limit.
        """
        serving, origin = self._serving, origin_of(scope)
        credential = authorization_of(scope["headers"])
        if serving.node.machine.auth.enabled and is_basic(credential):
            caller = await self._log_in(credential[6:].strip(), origin)
        else:
            identify = serving.authenticator.identify_linearizable
            caller = await identify(credential, origin, tls_of(scope))
        count_connection(scope, caller)
        return caller

    async def _log_in(self, encoded: str, origin: str) -> Caller:
        # An entry that other connections could hit would bypass the limit on failed logins.
        login = origin, hmac.digest(self._secret, encoded.encode(), "sha256")
        caller = self._logins.get(login)
        if caller is not None and caller.auth_revision == self._serving.node.machine.auth.revision:
            return caller
        try:
            user, _, password = base64.b64decode(encoded, validate=True).decode().partition(":")
        except ValueError:
            raise Unauthenticated("authorization: must be USER:PASSWORD in base64") from None
        revision = await self._serving.authenticator.verify_password(user, password, origin)
        if len(self._logins) >= LOGINS_MAX:
            self._logins.clear()
        caller = self._logins[login] = Caller(user, origin, auth_revision=revision, is_login=True)
        return caller
