"""Identifies the caller of a request: credentials, logins, origins, open streams.

What a caller may do is decided in `coordinator.state.permissions`; `authorization` only asks it.

A login takes these steps:

1. ``POST /v1/auth/login``, ``auth.login`` on a WebSocket and etcd's ``Authenticate`` all call
   `authentication.Authenticator.login`. After too many failures, `credentials.limiter` refuses the
   attempt and says when to retry.
2. `credentials.passwords.Passwords.matches` checks the password in a separate thread. The hash is
   part of the replicated state; the password never leaves this member.
3. `credentials.credentials.Credentials.issue` signs a token, either with the configured key or with
   a secret that the members share from the first login on (`credentials.shared_secrets`).
4. For later requests, `authentication.Authenticator.identify` turns the token, API key or
   certificate into a `Caller`, and caches it until users or roles change. A WebSocket is identified
   once, and again when users or roles change, after a logout, and when its token expires
   (`coordinator.api.connection.Connection.expire_token`).

From cluster format 6 on, a logout is the command `TokenRevoke`, which is stored in the user's
record (`coordinator.state.permissions.logouts`). A request carries the digest of its token into the
log, so a member that has not yet applied the logout cannot get a write through with that token.
"""
