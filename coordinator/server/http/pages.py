"""Serve the files of the dashboard and of the manual from memory, with an ETag.

There are no byte ranges or directory listings, and links out of the folder are not followed. A
content security policy lets pages load only from here and connect only to the cluster's members,
and forbids foreign scripts and framing.
"""

from __future__ import annotations

import asyncio
import base64
import gzip
import hashlib
import mimetypes
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from fastapi import Request, Response
from fastapi.responses import RedirectResponse

import coordinator

SECURITY_HEADERS = {
    "x-content-type-options": "nosniff",
    "x-frame-options": "DENY",
    "referrer-policy": "no-referrer",
    "cross-origin-opener-policy": "same-origin",
    "cross-origin-resource-policy": "same-origin",
}
_INLINE = re.compile(rb"<(script|style)>(.*?)</\1>", re.DOTALL)
_HOST = re.compile(r"[A-Za-z0-9.:\[\]-]{1,255}")
_ORIGIN = re.compile(r"http(s?://[A-Za-z0-9.:\[\]-]{1,255})/?")
MANUAL = "/manual/"
"""The URL prefix of the manual."""
EXPLORER = "docs"
"""The path of the API explorer; without a dashboard, the page at ``/`` is served there."""
FILE_BYTES_MAX = 8 << 20
CACHED_MAX = 256
"""The number of files cached in memory; the dashboard has fewer."""
_HASHED = re.compile(r"assets/[\w.-]+-[\w-]{8}\.\w+")
"""Files with a content hash in their name, which browsers may cache for ever."""
_NO_PAGES = ("v1", "v3", "assets")
"""First path segments that never name a dashboard page."""
_COMPRESSED = (".html", ".js", ".css", ".svg", ".json")
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".mjs": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".json": "application/json",
    ".woff2": "font/woff2",
    ".ico": "image/x-icon",
}


def _built_folder(name: str) -> Path | None:
    """Find a built site; if it is missing, the placeholder page that says how to build it."""
    package = Path(coordinator.__file__).resolve().parent
    dashboards = package / "_dashboards"
    if not dashboards.is_dir():  # This is a checkout, and not a wheel.
        dashboards = package.parent / "dashboards"
    for folder in (dashboards / name / "dist", dashboards / "plain"):
        if (folder / "index.html").is_file():
            return folder
    return None


def page_folder() -> Path | None:
    """Find the folder of the page at ``/``."""
    return _built_folder("web")


def has_dashboard() -> bool:
    """Return whether the page at ``/`` is the dashboard, and not the placeholder."""
    folder = page_folder()
    return folder is not None and folder.name == "dist"


def manual_folder() -> Path | None:
    """Find the folder of the manual."""
    return _built_folder("manual")


def content_policy(
    content: bytes, host: str, members: Iterable[str] = (), *, may_style: bool = False
) -> str:
    """Build the ``Content-Security-Policy`` of a page.

    Args:
        content: The page; its own inline scripts and styles are allowed by their hashes.
        host: The request's ``Host``; the page may open a WebSocket to it.
        members: Client URLs of the other members, to which the page may fail over.
        may_style: Whether to allow all inline styles, which third-party components need.
    """
    allowed = {b"script": "'self'", b"style": "'self'"}
    for kind, text in _INLINE.findall(content):
        digest = base64.b64encode(hashlib.sha256(text).digest()).decode()
        allowed[kind] += f" 'sha256-{digest}'"
    socket = f" ws://{host} wss://{host}" if _HOST.fullmatch(host) else ""
    for match in map(_ORIGIN.fullmatch, members):
        socket += f" ws{match[1]} http{match[1]}" if match else ""
    if may_style:
        allowed[b"style"] = "'self' 'unsafe-inline'"
    return (
        f"default-src 'none'; script-src {allowed[b'script']}; style-src {allowed[b'style']}; "
        f"img-src 'self' data:; font-src 'self'; connect-src 'self'{socket}; base-uri 'none'; "
        "form-action 'self'; frame-ancestors 'none'"
    )


@dataclass(frozen=True, slots=True)
class _File:
    """A cached file, with its gzipped content and its ETag."""

    changed_ns: int
    content: bytes
    gzipped: bytes
    etag: str


class Pages:
    """Serves the files of one folder.

    Args:
        folder: Finds the folder. Called for each request, so that a dashboard that is built while
            the server runs is served at once.
        prefix: The URL prefix of the files; it begins and ends with a slash.
    """

    def __init__(self, folder: Callable[[], Path | None], prefix: str = "/") -> None:
        self._find_folder = folder
        self._prefix = prefix
        self._cache: dict[Path, _File] = {}

    async def answer(self, request: Request) -> Response | None:
        """Serve the file that a GET or HEAD names; None if there is none."""
        if request.method not in ("GET", "HEAD"):
            return None
        path = request.scope["path"]
        if f"{path}/" == self._prefix:
            return RedirectResponse(self._prefix)  # Relative links need the slash.
        if not path.startswith(self._prefix):
            return None
        path = path.removeprefix(self._prefix).lstrip("/") or "index.html"
        if self._prefix == "/" and path == EXPLORER:
            path = f"{EXPLORER}.html" if self._find(f"{EXPLORER}.html") else "index.html"
        elif self._prefix == "/" and _is_navigation(request, path):
            path = "index.html"
        file_path = self._find(path)
        if file_path is None:
            return None
        file = await self._read(file_path)
        headers = {**SECURITY_HEADERS, "etag": file.etag, "cache-control": "no-cache"}
        if _HASHED.fullmatch(path):
            headers["cache-control"] = "public, max-age=31536000, immutable"
        if file_path.suffix == ".html":
            members = request.app.state.node.client_urls(others_only=True)
            host = request.headers.get("host", "")
            may_style = self._prefix == MANUAL or file_path.stem == EXPLORER
            headers["content-security-policy"] = content_policy(
                file.content, host, members, may_style=may_style
            )
        else:
            headers["content-security-policy"] = content_policy(b"", "")
        if file.etag in request.headers.get("if-none-match", ""):
            return Response(None, 304, headers)
        content = file.content
        if file.gzipped:
            headers["vary"] = "accept-encoding"
            if _accepts_gzip(request):
                headers["content-encoding"] = "gzip"
                content = file.gzipped
        kind = _TYPES.get(file_path.suffix) or mimetypes.guess_type(file_path.name)[0]
        return Response(content, 200, headers, kind or "application/octet-stream")

    def _find(self, path: str) -> Path | None:
        folder = self._find_folder()
        if folder is None or "\0" in path or len(path) > 1000 or "/." in f"/{path}":
            return None
        try:
            folder = folder.resolve()
            target = (folder / path).resolve()
            is_served = target.is_relative_to(folder) and target.is_file()
            if not is_served or target.stat().st_size > FILE_BYTES_MAX:
                return None
        except (OSError, ValueError):
            return None
        return target

    async def _read(self, path: Path) -> _File:
        changed_ns = _changed_ns(path)
        cached = self._cache.get(path)
        if cached is not None and cached.changed_ns == changed_ns:
            return cached
        # Compressing a large file takes a tenth of a second, too long for the event loop.
        file = await asyncio.to_thread(_load, path, changed_ns)
        if len(self._cache) >= CACHED_MAX:
            self._cache.clear()
        self._cache[path] = file
        return file


def _is_navigation(request: Request, path: str) -> bool:
    """Return whether a browser navigates to a page of the dashboard, such as ``/locks``."""
    first = path.partition("/")[0]
    asks_for_page = "text/html" in request.headers.get("accept", "")
    return asks_for_page and "." not in first and first not in _NO_PAGES


def _changed_ns(path: Path) -> int:
    return path.stat().st_mtime_ns


def _load(path: Path, changed_ns: int) -> _File:
    content = path.read_bytes()
    gzipped = gzip.compress(content, 6, mtime=0) if path.suffix in _COMPRESSED else b""
    return _File(changed_ns, content, gzipped, f'"{hashlib.sha256(content).hexdigest()[:32]}"')


def _accepts_gzip(request: Request) -> bool:
    offered = request.headers.get("accept-encoding", "")
    return any(encoding.strip().partition(";")[0] == "gzip" for encoding in offered.split(","))
