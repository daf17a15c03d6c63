"""Serve the files of the dashboard and of the manual from memory, with an ETag.

No byte ranges, no directory listing, no following of links out of the folder. What is served
may only load from here, talk to the members of the cluster, run no foreign script, and not be
framed.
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
from coordinator.node.status import client_urls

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
"""Where the manual is."""
EXPLORER = "docs"
"""The path of the page that tries operations out; without a dashboard it is the page at ``/``."""
FILE_BYTES_MAX = 8 << 20
KEPT_MAX = 256
"""Files that are kept in memory; the dashboard has fewer."""
_HASHED = re.compile(r"assets/[\w.-]+-[\w-]{8}\.\w+")
"""Files whose name changes with their content, so that nobody need ask for them twice."""
_NO_PAGES = ("v1", "v3", "assets")
"""What addresses begin with that are not those of pages."""
_SQUEEZED = (".html", ".js", ".css", ".svg", ".json")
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


def dashboards_folder() -> Path | None:
    """Find the dashboards: beside this package in a wheel, or in the checkout."""
    package = Path(coordinator.__file__).resolve().parent
    for folder in (package / "_dashboards", package.parent / "dashboards"):
        if folder.is_dir():
            return folder
    return None


def _built_folder(name: str) -> Path | None:
    """Find a built site; if it is missing, the placeholder page that says how to build it."""
    dashboards = dashboards_folder()
    if dashboards is None:
        return None
    for folder in (dashboards / name / "dist", dashboards / "plain"):
        if (folder / "index.html").is_file():
            return folder
    return None


def page_folder() -> Path | None:
    """Find the folder of the page at ``/``."""
    return _built_folder("web")


def has_dashboard() -> bool:
    """Tell whether the page at ``/`` is the dashboard, not one that says how to get it."""
    folder = page_folder()
    return folder is not None and folder.name == "dist"


def manual_folder() -> Path | None:
    """Find the folder of the manual."""
    return _built_folder("manual")


def content_policy(
    content: bytes, host: str, members: Iterable[str] = (), *, may_style: bool = False
) -> str:
    """Write the policy of a page: what it may load and run.

    Args:
        content: The page; its own inline scripts and styles are allowed by their hashes.
        host: The ``Host`` it was asked from, whose WebSocket it may use.
        members: Client URLs of members, whose WebSocket it may use when that one is gone.
        may_style: Whether it may have inline styles, as other people's components do.
    """
    allowed = {b"script": "'self'", b"style": "'self'"}
    for kind, text in _INLINE.findall(content):
        digest = base64.b64encode(hashlib.sha256(text).digest()).decode()
        allowed[kind] += f" 'sha256-{digest}'"
    socket = f" ws://{host} wss://{host}" if _HOST.fullmatch(host) else ""
    for match in map(_ORIGIN.fullmatch, members):
        socket += f" ws{match[1]}" if match else ""
    if may_style:
        allowed[b"style"] = "'self' 'unsafe-inline'"
    return (
        f"default-src 'none'; script-src {allowed[b'script']}; style-src {allowed[b'style']}; "
        f"img-src 'self' data:; font-src 'self'; connect-src 'self'{socket}; base-uri 'none'; "
        "form-action 'self'; frame-ancestors 'none'"
    )


@dataclass(frozen=True, slots=True)
class _File:
    """The content and headers of a file in memory."""

    changed_ns: int
    content: bytes
    squeezed: bytes
    tag: str


class Pages:
    """Serves the files of one folder, or of the first existing of several.

    Args:
        folder: Finds the folder; asked until there is one, so that a dashboard that is built
            while the server runs is served at once.
        place: The path of the folder, which begins and ends with a slash.
    """

    def __init__(self, folder: Callable[[], Path | None], place: str = "/") -> None:
        self._find_folder = folder
        self._place = place
        self._kept: dict[Path, _File] = {}

    async def answer(self, request: Request) -> Response | None:
        """Serve the file that a GET or HEAD names; None if there is none."""
        if request.method not in ("GET", "HEAD"):
            return None
        path = request.scope["path"]
        if f"{path}/" == self._place:
            return RedirectResponse(self._place)  # The links of its pages depend on the slash.
        if not path.startswith(self._place):
            return None
        path = path.removeprefix(self._place).lstrip("/") or "index.html"
        if self._place == "/" and path == EXPLORER:
            path = f"{EXPLORER}.html" if self._find(f"{EXPLORER}.html") else "index.html"
        elif self._place == "/" and _is_typed(request, path):
            path = "index.html"
        file_path = self._find(path)
        if file_path is None:
            return None
        file = await self._read(file_path)
        headers = {**SECURITY_HEADERS, "etag": file.tag, "cache-control": "no-cache"}
        if _HASHED.fullmatch(path):
            headers["cache-control"] = "public, max-age=31536000, immutable"
        if file_path.suffix == ".html":
            members = client_urls(request.app.state.node, others_only=True)
            host = request.headers.get("host", "")
            may_style = self._place == MANUAL or file_path.stem == EXPLORER
            headers["content-security-policy"] = content_policy(
                file.content, host, members, may_style=may_style
            )
        else:
            headers["content-security-policy"] = content_policy(b"", "")
        if file.tag in request.headers.get("if-none-match", ""):
            return Response(None, 304, headers)
        content = file.content
        if file.squeezed:
            headers["vary"] = "accept-encoding"
            if _takes_gzip(request):
                headers["content-encoding"] = "gzip"
                content = file.squeezed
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
        kept = self._kept.get(path)
        if kept is not None and kept.changed_ns == changed_ns:
            return kept
        # A large file takes a tenth of a second to compress, and the member goes on meanwhile.
        file = await asyncio.to_thread(_load, path, changed_ns)
        if len(self._kept) >= KEPT_MAX:
            self._kept.clear()
        self._kept[path] = file
        return file


def _is_typed(request: Request, path: str) -> bool:
    """Tell whether somebody has typed the address of a page of the dashboard, such as `/locks`."""
    first = path.partition("/")[0]
    asks_for_page = "text/html" in request.headers.get("accept", "")
    return asks_for_page and "." not in first and first not in _NO_PAGES


def _changed_ns(path: Path) -> int:
    return path.stat().st_mtime_ns


def _load(path: Path, changed_ns: int) -> _File:
    content = path.read_bytes()
    squeezed = gzip.compress(content, 6, mtime=0) if path.suffix in _SQUEEZED else b""
    return _File(changed_ns, content, squeezed, f'"{hashlib.sha256(content).hexdigest()[:32]}"')


def _takes_gzip(request: Request) -> bool:
    offered = request.headers.get("accept-encoding", "")
    return any(encoding.strip().partition(";")[0] == "gzip" for encoding in offered.split(","))
