"""The command ``coordinator``: run a member or an agent, migrate, show the configuration."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import gc
import logging
import os
import signal
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

from coordinator import __version__
from coordinator.cli import completion, terminal
from coordinator.cli.access import reset_root
from coordinator.cli.help import HelpfulParser
from coordinator.cli.server import agent, import_etcd, log_lines, memory_limit
from coordinator.cli.server.open_files import fit_connections
from coordinator.cli.server.settings import add_settings
from coordinator.cli.server.systemd import Systemd, reporting_startup
from coordinator.config import Config, ConfigError, display_value, resolve, rules, setting_fields
from coordinator.config.engines import RAFT

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Coroutine, Mapping, Sequence

    from coordinator.node.node import Node

M_TOP_PAD, M_MMAP_THRESHOLD = -2, -3
"""The ``mallopt`` parameters of these names in glibc's ``malloc.h``."""
LARGE_BLOCK_BYTES = 131_072
SPARE_HEAP_BYTES = 4 << 20
_BEGAN = time.monotonic()
logger = logging.getLogger("coordinator")
PROGRAM = "coordinator"

FIRST_STEPS = (
    "coordinator serve",
    "curl -X PUT --data hello http://127.0.0.1:2379/v1/kv/greeting",
    "coordctl get greeting",
    "coordinator config show --origin",
)
SERVE_EXAMPLES = (
    "coordinator serve",
    "coordinator serve --data-dir /var/lib/coordinator/data --config-file coordinator.toml",
    (
        "coordinator serve --listen-client-urls https://0.0.0.0:2379 --require-auth "
        "--cert-file server.pem --key-file server-key.pem"
    ),
    "coordinator serve --history-bytes 2GiB --auto-compaction-retention 24h",
)
SOURCES = (
    "Every flag can also be set in the environment (COORDINATOR_DATA_DIR for --data-dir) or in a\n"
    "TOML file given with --config-file. Flags override the environment, which overrides the "
    "file.\n"
    "`coordinator config show --origin` prints each effective value and where it came from.\n"
)


def build_parser() -> HelpfulParser:
    """Make the parser of the command line."""
    parser = HelpfulParser(
        prog=PROGRAM,
        usage=f"{PROGRAM} <command> [flags]",
        description="Coordinator provides service discovery, locks, leader elections and "
        "topics on a replicated key-value store. `coordinator serve` runs a "
        "member on http://127.0.0.1:2379, with its data in ./default.coordinator. "
        "The command-line client is coordctl.",
        epilog=SOURCES,
        examples=FIRST_STEPS,
    )
    parser.add_argument("--version", action="version", version=f"{PROGRAM} {__version__}")
    commands = parser.add_subparsers(
        dest="command", metavar="COMMAND", required=True, prog=parser.prog
    )
    serve = commands.add_parser(
        "serve",
        help="run a member",
        usage=f"{PROGRAM} serve [flags]",
        description="Run a member until Ctrl-C or SIGTERM.",
        epilog=SOURCES,
        examples=SERVE_EXAMPLES,
    )
    add_settings(serve)
    local_agent = commands.add_parser(
        "agent",
        help="serve Consul's discovery API on this host",
        usage=f"{PROGRAM} agent [flags]",
        description="Run a local agent, through which Consul clients register and find "
        "services, and read and write keys. Credentials and TLS files come from "
        "the SDK's environment variables, such as COORDINATOR_API_KEY.",
        examples=("coordinator agent --endpoints https://10.0.0.1:2379,https://10.0.0.2:2379",),
    )
    agent.add_arguments(local_agent)
    examples = ("coordinator config show --origin",)
    config = commands.add_parser("config", help="show the configuration", examples=examples)
    actions = config.add_subparsers(dest="action", metavar="ACTION", required=True)
    show = actions.add_parser(
        "show",
        help="print the effective settings",
        usage=f"{PROGRAM} config show [flags]",
        description="Print the settings that would be in effect with these flags.",
        examples=examples,
    )
    show.add_argument("--origin", action="store_true", help="also print the source of each setting")
    add_settings(show)
    migrate = commands.add_parser(
        "migrate",
        help="upgrade a data directory to the schema of this release",
        description="Upgrade the state database of a stopped member to this release's schema. "
        "`coordinator serve` does the same at every start.",
        examples=("coordinator migrate --data-dir /var/lib/coordinator/data",),
    )
    migrate.add_argument(
        "--data-dir",
        default=os.environ.get("COORDINATOR_DATA_DIR") or "default.coordinator",
        metavar="DIR",
        help="the data directory; by default $COORDINATOR_DATA_DIR, or default.coordinator",
    )
    importer = commands.add_parser(
        "import-etcd",
        help="copy a live etcd into a backup",
        description="Read the keys, leases, users and roles of a live etcd, and write a "
        "backup of them for `coordctl snapshot restore`. The restored cluster "
        "starts at a higher revision than etcd. Passwords are not copied.",
        examples=("coordinator import-etcd --from https://10.0.0.9:2379 etcd.db",),
    )
    import_etcd.add_arguments(importer)
    reset = commands.add_parser(
        "reset-root-password",
        help="reset a lost root password through a member's data directory",
        description="Set a new root password on all members, through the member that runs in "
        "the given data directory. This requires write access to that directory, "
        "but no login.",
        examples=("coordinator reset-root-password --data-dir /var/lib/coordinator/data",),
    )
    reset_root.add_arguments(reset)
    complete = commands.add_parser(
        "completion",
        help="print a shell completion script",
        examples=("source <(coordinator completion bash)",),
    )
    complete.add_argument("shell", choices=completion.SHELLS)
    return parser


def settings_of(arguments: argparse.Namespace, environment: Mapping[str, str]) -> Config:
    """Resolve the settings from a parsed command line, the environment and the config file.

    Raises:
        ConfigError: The settings are invalid.
    """
    texts = {flag: getattr(arguments, setting.name) for flag, setting in setting_fields().items()}
    texts["config-file"] = arguments.config_file
    return resolve({flag: text for flag, text in texts.items() if text is not None}, environment)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command line.

    Returns:
        The exit status.
    """
    arguments = build_parser().parse_command(argv)
    try:
        if arguments.command == "migrate":
            return _migrate(arguments.data_dir)
        if arguments.command == "completion":
            terminal.print_line(
                completion.script(arguments.shell, build_parser()).removesuffix("\n")
            )
            return 0
        if arguments.command == "import-etcd":
            return import_etcd.run(arguments)
        if arguments.command == "reset-root-password":
            return reset_root.run(arguments)
        if arguments.command == "agent":
            return _run_agent(arguments)
        config = settings_of(arguments, os.environ)
        if arguments.command == "config":
            return _show(config, arguments.origin)
        _refuse_ignored_members(config)
        return serve(config)
    except ConfigError as error:
        for problem in error.problems:
            terminal.print_error(f"{PROGRAM}: {problem}")
        return 2
    except BrokenPipeError:
        # The reader closed the pipe: discard all further output, including the flush at exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 128 + signal.SIGPIPE


def _refuse_ignored_members(config: Config) -> None:
    """Refuse to create a separate cluster despite the variable that `member add` prints."""
    discovers = config.discovery or config.discovery_endpoints or config.discovery_srv
    is_alone = config.engine == RAFT and not (config.initial_cluster or discovers)
    is_new = not os.path.exists(os.path.join(config.data_dir, "state.db"))
    if is_alone and is_new and os.environ.get("ETCD_INITIAL_CLUSTER"):
        problem = "ETCD_INITIAL_CLUSTER is set, but this member does not read it"
        raise ConfigError([f"{problem}: pass --initial-cluster to join that cluster, or unset it"])


def _show(config: Config, with_origin: bool) -> int:
    flags = setting_fields()
    width = max(map(len, flags))
    for flag, setting in flags.items():
        line = f"{flag:{width}}  {display_value(config, flag)}"
        terminal.print_line(f"{line}  # {config.origins[setting.name]}" if with_origin else line)
    for warning in config.overridden:
        terminal.print_error(f"{PROGRAM}: warning: {warning}")
    return 0


def _run_agent(arguments: argparse.Namespace) -> int:
    signal.signal(signal.SIGHUP, lambda *_: None)  # There is nothing to reload yet.
    settings = agent.settings_of(arguments)

    async def run() -> int:
        return await agent.run(settings, _watch_signals())

    with asyncio.Runner(loop_factory=_loop_factory()) as runner:
        return runner.run(run())


def _migrate(data_dir: str) -> int:
    from coordinator.storage.errors import StorageError
    from coordinator.storage.identity import DataDirectory
    from coordinator.storage.migrate import upgrade

    if not Path(data_dir).is_dir():
        terminal.print_error(f"{PROGRAM}: --data-dir {data_dir}: no such directory")
        return 2
    try:
        with contextlib.closing(DataDirectory.open(data_dir)) as directory:
            if directory.identity is None:
                terminal.print_line(
                    f"{data_dir} contains no member data: there is nothing to migrate"
                )
                return 0
            upgrade(directory.state_path)
    except StorageError as error:
        terminal.print_error(f"{PROGRAM}: {error}")
        return 1
    terminal.print_line(f"{data_dir} has the schema of {PROGRAM} {__version__}")
    return 0


# ---------------------------------------------------------------- serving


def serve(config: Config, announce: Callable[[Config, Node], None] | None = None) -> int:
    """Run a member until a signal stops it.

    Args:
        config: Its settings.
        announce: Called once the member serves; by default, logs that it is ready.

    Returns:
        The exit status.

    Raises:
        ConfigError: The settings cannot be used.
    """
    signal.signal(signal.SIGHUP, signal.SIG_IGN)  # Certificates and keys reload by themselves.
    log_lines.configure(config.log_level, config.log_format)
    for warning in rules.warnings(config):
        logger.warning("%s", warning)
    config = fit_connections(config)
    memory_limit.warn_if_too_low(config.quota_backend_bytes)
    _tune_allocator()
    _tune_collector()  # Collection stays on, because startup may retry connections indefinitely.
    from coordinator.net.peers.errors import CannotListenForPeers
    from coordinator.node.cluster_view import MemberRemoved, MembershipEnded
    from coordinator.server.server import CannotListen
    from coordinator.storage.errors import StorageError

    expected = (CannotListen, CannotListenForPeers, ConfigError, MembershipEnded)
    # The log writer thread needs the GIL often, but only briefly.
    sys.setswitchinterval(0.0001)
    try:
        with asyncio.Runner(loop_factory=_loop_factory()) as runner:
            return runner.run(_run(config, announce or _announce))
    except MemberRemoved as error:
        terminal.print_error(f"{PROGRAM}: {error}")
        return 0  # A supervisor should not restart a removed member.
    except (*expected, StorageError) as error:
        terminal.print_error(f"{PROGRAM}: {error}")
        return 2 if isinstance(error, ConfigError) else 1


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop
    except ImportError:
        return None
    factory: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    return factory


async def _run(config: Config, announce: Callable[[Config, Node], None]) -> int:
    """Run the member until a signal stops it, or it fails."""
    from coordinator.all_domains import apis
    from coordinator.app import build_app
    from coordinator.compat.etcd_apis import add_etcd_apis
    from coordinator.engines.select import engine_of
    from coordinator.node.cluster_view import MembershipEnded
    from coordinator.node.collector import collect_on_ticks
    from coordinator.node.node import Node
    from coordinator.server.server import Server, listen, listen_for_probes

    engine = engine_of(config)
    stop = _watch_signals()
    sockets = listen(config)
    probe_sockets = listen_for_probes(config)
    domains = apis()
    node = Node(config, [domain.domain for domain in domains], engine)
    asyncio.get_running_loop().set_exception_handler(node.containment.handle_loop_exception)
    systemd = Systemd(os.environ)
    watchdog = asyncio.ensure_future(systemd.feed_watchdog())
    try:
        async with reporting_startup(node, systemd):
            has_started = await _unless_stopped(stop, node.start())
        if not has_started:
            return 0
        app = build_app(node, domains)
        add_etcd_apis(app)
        # The first request must not overtake overdue work, such as the refill of a rate limit.
        node.containment.call_each(node.on_tick)
        server = Server(app, app.state.serving, sockets, probe_sockets)
        collect_on_ticks(node, app.state.serving.websockets)
        await server.startup()
        serving = asyncio.ensure_future(server.until_stopped())
        ended = asyncio.ensure_future(node.stopped.wait())
        announce(config, node)
        systemd.notify(READY=1, STATUS=f"Serving {', '.join(config.listen_client_urls)}")
        await asyncio.wait(
            {asyncio.ensure_future(stop.wait()), ended, serving},
            return_when=asyncio.FIRST_COMPLETED,
        )
        systemd.notify(STOPPING=1, STATUS="Stopping")
        server.stop()
        await serving
    finally:
        watchdog.cancel()
        for listener, _ in (*sockets, *probe_sockets):
            listener.close()
        await node.stop()
    if isinstance(node.failure, MembershipEnded):
        raise node.failure
    if node.failure is not None:
        logger.error("the member has stopped: %s", node.failure, exc_info=node.failure)
        return 1
    logger.info("stopped")
    return 0


async def _unless_stopped(stop: asyncio.Event, work: Coroutine[Any, Any, None]) -> bool:
    """Await ``work``, or cancel it when a signal comes; returns whether it finished."""
    task = asyncio.ensure_future(work)
    stopping = asyncio.ensure_future(stop.wait())
    await asyncio.wait({task, stopping}, return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if task.done():
        await task
        return True
    task.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await task
    return False


def _watch_signals() -> asyncio.Event:
    """Return an event that SIGTERM and SIGINT set; a second signal ends the process."""
    stop = asyncio.Event()

    def on_signal(number: signal.Signals) -> None:
        if stop.is_set():
            os._exit(128 + int(number))
        logger.info("%s: stopping", number.name)
        stop.set()

    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, on_signal, number)
    return stop


def _tune_collector() -> None:
    """Exclude loaded modules from garbage collection, and collect less often.

    While the heap grows, each collection scans at most 3,000 objects, which keeps pauses short.
    Full collections are left to `coordinator.node.old_objects`.
    """
    gc.freeze()
    gc.set_threshold(1_000, 1, 2**31 - 1)


def _tune_allocator() -> None:
    """Have glibc return large freed blocks to the system at once.

    By default glibc raises its mmap threshold when large blocks are freed. Partial requests from
    clients would then leave it holding many times the memory that is in use.

    A new mapping costs a page fault for every 4 KiB, which is more than copying them. So the heap
    gets spare room whenever it grows or shrinks. While that lasts, it holds large blocks too.

    Small freed blocks are still kept for reuse, so memory usage can stay high after a peak.
    """
    with contextlib.suppress(OSError, AttributeError):
        mallopt = ctypes.CDLL(None).mallopt
        mallopt(M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES)
        mallopt(M_TOP_PAD, SPARE_HEAP_BYTES)


def _announce(config: Config, node: Node) -> None:
    from coordinator.server.http.pages import has_dashboard

    logger.info(
        "serving %s · data %s · member %s (%016x) · ready in %d ms%s",
        ", ".join(config.listen_client_urls),
        os.path.abspath(config.data_dir),
        node.name,
        node.member_id,
        (time.monotonic() - _BEGAN) * 1000,
        "" if has_dashboard() else " · no dashboard: the page at / explains how to get it",
    )
