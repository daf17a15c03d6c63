"""The Auth service: users, roles, tokens."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from coordinator.compat.etcd_v3.services.service import EtcdService
from coordinator.net.grpc.classes import Message, encoded
from coordinator_sdk.protocol import auth

if TYPE_CHECKING:
    from coordinator.compat.etcd_v3.calls import Call, Served

_Fill = Callable[[Message, Any], None]


class AuthService(EtcdService):
    """Serves etcd's Auth calls; only permissions on keys are shown."""

    NAME = "etcdserverpb.Auth"

    def methods(self) -> list[Served]:
        """Return the methods of the service."""
        rows = [self._row(name, translate, fill) for name, (translate, fill) in _ROWS.items()]
        return [self.task("Authenticate", self._authenticate), *rows]

    def _row(self, name: str, translate: Callable[[Message], Any], fill: _Fill | None) -> Served:
        def encode(revision: int, result: Any) -> bytes:
            answer = self.method(name).response()
            if fill is not None:
                fill(answer, result)
            return self.headers.now() + encoded(answer)

        return self.operation(name, translate, encode)

    async def _authenticate(self, call: Call, m: Message) -> bytes:
        authenticator = self.shared.serving.authenticator
        result = await authenticator.login(m.name, m.password, call.caller.origin)
        answer = self.method("Authenticate").response(token=result.token)
        return self.headers.now() + encoded(answer)


def _role_grant(m: Message) -> auth.RoleGrant:
    permission = m.perm
    return auth.RoleGrant(
        m.name,
        key=auth.KeyPermission(int(permission.permType), permission.key, permission.range_end),
    )


def _role_revoke(m: Message) -> auth.RoleRevoke:
    return auth.RoleRevoke(m.role, key=auth.KeyPermission(0, m.key, m.range_end))


def _fill_status(answer: Message, result: auth.AuthStatusResult) -> None:
    answer.enabled, answer.authRevision = result.enabled, result.auth_revision


def _fill_role(answer: Message, role: auth.RoleInfo) -> None:
    for permission in role.keys:
        answer.perm.add(
            permType=permission.access, key=permission.key, range_end=permission.range_end
        )


_ROWS: dict[str, tuple[Callable[[Message], Any], _Fill | None]] = {
    "AuthEnable": (lambda m: auth.AuthEnable(), None),
    "AuthDisable": (lambda m: auth.AuthDisable(), None),
    "AuthStatus": (lambda m: auth.AuthStatus(), _fill_status),
    "UserAdd": (
        lambda m: auth.UserAdd(m.name, m.password, no_password=m.options.no_password),
        None,
    ),
    "UserGet": (
        lambda m: auth.UserGet(m.name),
        lambda answer, user: answer.roles.extend(user.roles),
    ),
    "UserList": (
        lambda m: auth.UserList(),
        lambda answer, result: answer.users.extend(result.users),
    ),
    "UserDelete": (lambda m: auth.UserDelete(m.name), None),
    "UserChangePassword": (lambda m: auth.UserChangePassword(m.name, m.password), None),
    "UserGrantRole": (lambda m: auth.UserGrantRole(m.user, m.role), None),
    "UserRevokeRole": (lambda m: auth.UserRevokeRole(m.name, m.role), None),
    "RoleAdd": (lambda m: auth.RoleAdd(m.name), None),
    "RoleGet": (lambda m: auth.RoleGet(m.role), _fill_role),
    "RoleList": (
        lambda m: auth.RoleList(),
        lambda answer, result: answer.roles.extend(result.roles),
    ),
    "RoleDelete": (lambda m: auth.RoleDelete(m.role), None),
    "RoleGrantPermission": (_role_grant, None),
    "RoleRevokePermission": (_role_revoke, None),
}
"""For each method: how to translate its request, and how to fill its response from the result."""
