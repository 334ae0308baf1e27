"""``girginosvm agent``: the process that serves the API and manages the host.

It reads the state database itself, and proposes changes to the Raft process over a Unix socket.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import os
import socket
import sys
from pathlib import Path
from typing import Final

from girginosvm.core import failpoints, settings
from girginosvm.core.errors import Problem, find_problem
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.options import StoreOnceNotEmpty
from girginosvm.core.portal_files import PortalFiles
from girginosvm.core.settings import Settings
from girginosvm.core.system import child_process, start_failure
from girginosvm.core.system.root import resolve_root
from girginosvm.daemon import service_manager, supervisor
from girginosvm.daemon.agent.agent import RESTART, Agent, port_error
from girginosvm.daemon.process import acquire_agent_lock, raise_open_file_limit

# A request gives up the interpreter lock at each system call and each row of SQLite, and then waits this long for a
# thread that computes. With the default of 5 ms, those waits add up to more than 100 ms.
_SWITCH_INTERVAL_S: Final = 0.0002
# A collection stops all threads for as long as it visits objects. So young objects are collected in small portions, and
# all objects only after ten million new ones.
_GC_THRESHOLDS: Final = (2_000, 5, 1_000)


def main(argv: list[str]) -> int:
    """Parse the arguments, load the settings and run the agent. Returns the exit code, which depends on the error."""
    parser = argparse.ArgumentParser(prog="girginosvm agent", description="Run the girginosvm service of this node.")
    root_help = "use DIR as the file system root (GIRGINOSVM_ROOT; default: /)"
    parser.add_argument("--root", action=StoreOnceNotEmpty, metavar="DIR", help=root_help)
    parser.add_argument("--dev", action="store_true", help="also run the other services, without systemd")
    fake_help = "simulate VMs instead of using libvirt (for development, needs no root)"
    parser.add_argument("--fake-host", action="store_true", help=fake_help)
    parser.add_argument(
        "--port", action=StoreOnceNotEmpty, type=int, help="TLS port of the panel and the API (default 1996)"
    )
    parser.add_argument(child_process.CHILD_FLAG, type=int, dest="parent", help=argparse.SUPPRESS)
    arguments = parser.parse_args(argv)
    root = str(Path(resolve_root(arguments.root, os.environ)).resolve())
    log = Logger()
    os.umask(0o022)
    try:
        loaded = settings.load_with_sources(
            root, os.environ, port=arguments.port, fake_host=arguments.fake_host or None
        )
        config = loaded.settings
        log = Logger(level=config.log_level)
        for name, source in () if arguments.parent else sorted(loaded.unused.items()):
            log.warning("settings.unused", name=name, source=source, detail="no effect in this release")
        if not config.quorum_required and not arguments.parent:
            log.warning("settings.unused", name="quorum_required", detail="a failover always needs a quorum")
        if config.fake_host:
            log.warning("host.fake", detail="VMs are only simulated (--fake-host)")
        if arguments.parent:
            child_process.exit_with_parent(arguments.parent)
        if arguments.dev:
            _check_port(config)
            return asyncio.run(_supervise(arguments, config, log))
        failpoints.enable_failpoints("agent")
        raise_open_file_limit()
        sys.setswitchinterval(_SWITCH_INTERVAL_S)
        gc.set_threshold(*_GC_THRESHOLDS)
        acquire_agent_lock(config.runtime_path("agent.lock"))
        while True:
            agent = Agent(config, log.bind(process="agent"))
            code = asyncio.run(service_manager.run_with_watchdog(agent.run()))
            if code != RESTART:
                return code
    except (Problem, ExceptionGroup) as error:
        problem = find_problem(error)
        if problem is None:
            raise
        _report_refusal(problem, log)
        if problem.code != "agent-running":
            failure = start_failure.StartFailure("agent", problem.code, problem.detail, problem.hint)
            start_failure.save(Settings(root=root).runtime_path(), failure)
        return type(problem).exit_code


def _check_port(config: Settings) -> None:
    """Raise HostError if another process has the agent's lock or port: restarting it again and again would not help."""
    os.close(acquire_agent_lock(config.runtime_path("agent.lock")))
    try:
        family, *_, address = socket.getaddrinfo(config.bind, config.port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.bind(address)
            listener.listen()
    except OSError as error:
        raise port_error(config, error) from error


def _report_refusal(problem: Problem, log: Logger) -> None:
    """Say why the agent does not start: as a sentence on a terminal, otherwise as a line of the log."""
    if not sys.stderr.isatty():
        log.error("agent.start-failed", code=problem.code, detail=problem.detail, hint=problem.hint)
        return
    hint = f"\n  hint: {problem.hint}" if problem.hint else ""
    sys.stderr.write(f"girginosvm agent: {problem.detail} ({problem.code}){hint}\n")


async def _supervise(arguments: argparse.Namespace, config: Settings, log: Logger) -> int:
    """Run all processes of the node, for ``--dev``."""
    agent_arguments = ["--fake-host"] if arguments.fake_host else []
    if arguments.port:
        agent_arguments += ["--port", str(arguments.port)]
    names = ("raft", "agent") if config.witness else ("guard", "raft", "agent")
    return await supervisor.supervise(
        (*names, "portal"),
        ["--root", config.root],
        log,
        extra={"agent": agent_arguments, "portal": ["--serve"], "guard": ["--fake-host"] if config.fake_host else []},
        conditions={"portal": PortalFiles(config.runtime_path()).config.exists},
    )
