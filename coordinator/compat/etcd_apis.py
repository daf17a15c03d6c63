"""Attaches etcd's v3 and v2 APIs to the application of a member."""

from __future__ import annotations

from typing import TYPE_CHECKING

from coordinator.compat.etcd_v2.responses import DISABLED, encoded_refusal
from coordinator.compat.etcd_v3.lazy_server import LazyEtcdServer

if TYPE_CHECKING:
    from fastapi import FastAPI
    from starlette.types import ASGIApp

    from coordinator.server.serving import Serving


def add_etcd_apis(app: FastAPI) -> None:
    """Serve gRPC, its JSON gateway and, if it is enabled, the v2 API on the client port."""
    serving: Serving = app.state.serving
    app.state.etcd = v3 = LazyEtcdServer(serving, app.state.backups)
    v3.register(app.state.metrics)

    def app_for(path: str) -> ASGIApp | None:
        if v3.covers(path):
            return v3
        # With --enable-v2, the connection serves these paths itself.
        return DISABLED if path.startswith("/v2/") else None

    serving.http2 = v3.http2
    serving.is_app_websocket = v3.covers
    serving.other_app_for = app_for
    serving.etcd_v2_refusal = encoded_refusal
    if serving.node.config.enable_v2:
        from coordinator.compat.etcd_v2.app import V2Api

        serving.etcd_v2 = V2Api(serving).serve
