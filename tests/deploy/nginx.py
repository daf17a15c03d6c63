"""Runs nginx with a configuration from the manual."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.deploy.programs import program
from tests.docs.blocks import is_taken
from tests.shape.source import ROOT
from tests.support.waiting import block_until


@contextmanager
def nginx(folder: Path, block: str, replacements: dict[str, str], port: int) -> Iterator[None]:
    """Serve a printed block on ``port``, after replacing its addresses and file names."""
    executable = program(ROOT, "nginx/usr/sbin/nginx")
    for printed, here in replacements.items():
        assert printed in block
        block = block.replace(printed, here)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    places = "".join(f"{kind}_temp_path {folder}/{kind};\n" for kind in kinds)
    settings = folder / "nginx.conf"
    settings.write_text(
        f"daemon off; master_process off; pid {folder}/pid; error_log stderr;\n"
        f"events {{}}\nhttp {{\naccess_log off;\n{places}{block}}}\n"
    )
    with subprocess.Popen([executable, "-e", "stderr", "-c", settings]) as proxy:
        try:
            block_until("nginx", lambda: is_taken(port))
            yield
        finally:
            proxy.kill()
