"""Command lines: `coordinator`, the server, and `coordctl`, the client.

`launch` starts the programs. `serve` is the command line of ``coordinator``, and `etcd` is
that of ``coordinator-etcd``.

``coordctl`` uses the SDK like any other client. The subpackages declare its commands with the
classes in `command`, and `global_flags` builds the context in which they run. `output` and `tables`
format the results, `terminal` escapes them, and `errors` maps failures to exit codes.

For commands such as ``coordctl lock``, `child` runs a program while something is held.
`process_tree` stops that program after a loss, and `watchdog` stops it if ``coordctl`` is killed.
"""

import sys

# Every program passes here, however it is started, before it imports a module that Windows lacks.
if sys.platform == "win32":
    raise SystemExit(
        "Coordinator's server and coordctl do not run on Windows: run them in WSL or a container. "
        "Programs on Windows can connect to that server with the SDK, coordinator_sdk."
    )
