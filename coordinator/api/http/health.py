"""Health, version and metrics, in the shape that etcd's tools expect."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Annotated, Any, Final

import msgspec
from fastapi import Query, Request, Response

from coordinator import __version__
from coordinator.api.http.lazy_routes import LazyRouter
from coordinator.metrics import CONTENT_TYPE, Metrics

if TYPE_CHECKING:
    from coordinator.node.node import Node

ETCD_VERSION: Final = "3.6.14"
"""The version of etcd whose behaviour its calls have here."""
ETCD_CLUSTER_VERSION: Final = "3.6.0"
"""The same without a patch: what all members of a cluster have in common."""
_NO_STORE = {"cache-control": "no-store"}

ETCD_CHECKS: Final = {
    "serializable_read": "running",
    "linearizable_read": "leader",
    "data_corruption": "corruption",
}
"""The checks of etcd, by name, and those that tell the same here."""

router = LazyRouter(tags=["Health"])
Excluded = Annotated[
    Sequence[str], Query(description="An alarm that does not count, `NOSPACE` or `CORRUPT`.")
]
ExcludedChecks = Annotated[Sequence[str], Query(description="A check that does not count.")]
Serializable = Annotated[
    str, Query(description="`true` asks about this member alone: it needs no leader.")
]


def _json(content: Any, status: int = 200) -> Response:
    return Response(msgspec.json.encode(content), status, _NO_STORE, "application/json")


def _text(content: str, status: int = 200) -> Response:
    return Response(content, status, _NO_STORE, "text/plain")


def checks(node: Node) -> dict[str, str]:
    """Run every readiness check: ``ok``, or what is wrong."""
    has_leader = node.is_ready() or (node.machine.differs_from and node.replica.standing.lead)
    return {
        "running": "stopping" if node.is_stopping else "ok" if node.failure is None else "failed",
        "leader": "ok" if has_leader else "no leader",
        "corruption": _corruption(node),
    }


def _corruption(node: Node) -> str:
    """Report whether this member's state differs from the others'; ``ok`` if not.

    Another member that differs is no reason not to be ready: those that do not go on without it.
    """
    tie = node.group.comparison.tie
    if node.machine.differs_from:
        return f"differs from the majority since entry {node.machine.differs_from}; being rebuilt"
    if tie is not None:
        return f"the members differ {tie}, and none has a majority: writes are stopped"
    return "CORRUPT alarm" if (node.member_id, "CORRUPT") in node.machine.alarms else "ok"


@router.get("/health", summary="Whether it serves, as etcd tells it", operation_id="health")
async def health(
    request: Request, exclude: Excluded = (), serializable: Serializable = ""
) -> Response:
    """Answer 200 with ``{"health": "true"}``, or 503 with ``"false"`` and the reason."""
    node: Node = request.app.state.node
    results = checks(node)
    if serializable == "true":
        del results["leader"]
    if "CORRUPT" in exclude:
        del results["corruption"]
    wrong = [what for what in results.values() if what != "ok"]
    if "NOSPACE" in node.alarms() and "NOSPACE" not in exclude:
        wrong.append("NOSPACE alarm")
    request.app.state.serving.health_answers[not wrong] += 1
    if wrong:
        return _json({"health": "false", "reason": "; ".join(wrong)}, 503)
    return _json({"health": "true"})


@router.get("/livez", summary="Whether the process is alive", operation_id="livez")
async def livez(request: Request) -> Response:
    """Answer 200 unless the member has failed for good: then a restart helps."""
    node: Node = request.app.state.node
    if node.failure is not None:
        return _text("failed\n", 503)
    return _text("ok\n")


@router.get("/readyz", summary="Whether it serves reads and writes", operation_id="readyz")
async def readyz(
    request: Request, verbose: str | None = None, exclude: ExcludedChecks = ()
) -> Response:
    """Answer 200 or 503; with ``?verbose`` one line for each check."""
    results = checks(request.app.state.node)
    for name in exclude:
        results.pop(ETCD_CHECKS.get(name, name), None)
    is_ready = all(what == "ok" for what in results.values())
    lines = "ok\n" if is_ready else "not ready\n"
    if verbose is not None or not is_ready:
        lines = "".join(
            f"[{'+' if what == 'ok' else '-'}]{name} {what}\n" for name, what in results.items()
        )
    return _text(lines, 200 if is_ready else 503)


@router.get("/livez/{check}", summary="One check of liveness", operation_id="livez_check")
async def livez_check(request: Request, check: str) -> Response:
    """Answer 200 or 503 with the result of one check: ``running``, or etcd's name for it."""
    results = checks(request.app.state.node)
    return _one_check({"running": results["running"]}, check)


@router.get("/readyz/{check}", summary="One check of readiness", operation_id="readyz_check")
async def readyz_check(request: Request, check: str) -> Response:
    """Answer 200 or 503 with the result of one check: one of ``?verbose``, or etcd's name for it.

    ``non_learner`` fails for a learner, which is ready all the same: it serves every call.
    """
    node: Node = request.app.state.node
    is_learner = node.member_id in node.machine.conf_state.learners
    return _one_check(checks(node) | {"non_learner": "a learner" if is_learner else "ok"}, check)


def _one_check(results: dict[str, str], name: str) -> Response:
    result = results.get(ETCD_CHECKS.get(name, name))
    if result is None:
        return Response(f"no such check; there are {', '.join(results)}\n", 404, _NO_STORE)
    if result != "ok":
        return _text(f"[-]{name} failed: {result}\n", 503)
    return _text("ok\n")


@router.get("/version", summary="Versions", operation_id="version")
async def version(request: Request) -> Response:
    """Tell the version of etcd that it behaves like; this program's is in a header.

    Some of etcd's clients do without a member whose answer has one more field.
    """
    answer = _json({"etcdserver": ETCD_VERSION, "etcdcluster": ETCD_CLUSTER_VERSION})
    answer.headers["coordinator-version"] = __version__
    return answer


@router.get("/metrics", summary="Metrics for Prometheus", operation_id="metrics")
async def metrics(request: Request) -> Response:
    """Write every metric in the text format; the first time, what is stored is counted."""
    registry: Metrics = request.app.state.metrics
    request.app.state.dispatcher.times.begin()
    await request.app.state.totals.catch_up()
    return Response(registry.render(), 200, _NO_STORE, CONTENT_TYPE)
