"""A server as the next release may have it: with one command more, in a format of its own.

``python -m tests.releases.later`` takes the arguments of ``coordinator serve``.
"""

from __future__ import annotations

import sys

from coordinator.wire import command


def main() -> int:
    """Serve."""
    command.FORMAT += 1  # Before anything else reads it.
    from coordinator import all_domains
    from coordinator.cli import serve
    from tests.releases import bells

    known = all_domains.apis()
    all_domains.DOMAINS = (*all_domains.DOMAINS, bells.BELLS)
    all_domains.apis = lambda: (*known, bells.API)
    return serve.main(["serve", *sys.argv[1:]])


if __name__ == "__main__":
    sys.exit(main())
