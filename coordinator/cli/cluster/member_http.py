"""Read a member's own view of the cluster over plain HTTP.

An SDK client registers through the log, so it cannot connect while commits are slow, and it leaves
a member that does not serve. These requests need neither the member's disk nor a leader.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from typing import TYPE_CHECKING, Any, TypeVar

from msgspec import Struct

from coordinator.cli.cluster.endpoint import http_request
from coordinator_sdk import ApiKey, Password, Token, _internal
from coordinator_sdk.errors import Conflict, CoordinatorError, error_from_wire
from coordinator_sdk.protocol.cluster import BackupReport, ClusterStatusResult, MemberInfo
from coordinator_sdk.protocol.monitoring import ClusterFinding, FindingProcess

if TYPE_CHECKING:
    from coordinator.cli.command import Context

StructT = TypeVar("StructT", bound=Struct)

_ID_FIELDS = ("cluster", "member", "leader")


class MemberHttp:
    """Asks the member at one URL, with the credential of the command line.

    The methods raise `OSError` if no member answers, and `CoordinatorError` if it refuses.
    """

    def __init__(self, context: Context, url: str) -> None:
        self._context = context
        self._url = url
        self._token = ""

    async def members(self) -> list[MemberInfo]:
        """Return the members that this one knows."""
        answer = await self._get("cluster/members", "members")
        return [_struct(MemberInfo, each) for each in answer["members"]]

    async def status(self) -> ClusterStatusResult:
        """Return the member's status."""
        answer = await self._get("cluster/status", "applied_index")
        if answer.get("backup"):
            answer["backup"] = _struct(BackupReport, answer["backup"])
        return _struct(ClusterStatusResult, answer)

    async def findings(self) -> list[ClusterFinding]:
        """Return the member's findings."""
        answer = await self._get("cluster/findings", "findings")
        for each in answer["findings"]:
            if each.get("process"):
                each["process"] = _struct(FindingProcess, each["process"])
        return [_struct(ClusterFinding, each) for each in answer["findings"]]

    async def _get(self, route: str, expected: str) -> Any:
        self._token = self._token or await self._log_in()
        return await asyncio.to_thread(self._request, route, expected)

    async def _log_in(self) -> str:
        """Return the bearer token; empty without a credential, or if authentication is off."""
        context = self._context
        is_trusted = self._url in context.endpoints or self._url.startswith("https:")
        if context.credential is not None and not is_trusted:
            await _internal.check_address(self._url, context.cluster, context.command_timeout)
        match context.credential:
            case ApiKey(key=secret) | Token(token=str(secret)):
                return secret.strip()
            case Password(user=user, password=password):
                login = {"user": user, "password": password}
                with contextlib.suppress(Conflict):
                    answer = await asyncio.to_thread(self._request, "auth/login", "token", login)
                    return str(answer["token"])
        return ""

    def _request(self, route: str, expected: str, body: dict[str, str] | None = None) -> Any:
        """Return the JSON response, which has the field ``expected`` if it is from a member."""
        method, url = "GET" if body is None else "POST", f"{self._url}/v1/{route}"
        headers = {"Authorization": f"Bearer {self._token}"} if self._token else {}
        status, text = http_request(self._context, method, url, headers=headers, json=body)
        if status != 200:
            raise _refusal(text) or OSError(f"HTTP status {status}")
        try:
            answer = json.loads(text)
        except ValueError as error:
            raise OSError("the response is not JSON") from error
        if not isinstance(answer, dict) or expected not in answer:
            raise OSError("the response is not from a member")
        return answer


def _refusal(body: str) -> CoordinatorError | None:
    """Return the error in a response; None if it is not from a member."""
    try:
        facts = json.loads(body)["error"]
        return error_from_wire(facts["code"], facts["message"], facts["details"])
    except (ValueError, KeyError, TypeError):
        return None


def _struct(kind: type[StructT], plain: dict[str, Any]) -> StructT:
    """Convert a flat JSON object, and ignore the fields of later releases."""
    fields = {
        name: int(value, 16) if name in _ID_FIELDS else value
        for name, value in plain.items()
        if name in kind.__struct_fields__
    }
    return kind(**fields)
