"""Entry point of the executable: starts one of the daemons, or the command line.

Nothing is imported before it is needed, because every command pays for it.
"""

import os
import sys

_DAEMONS = ("agent", "raft", "guard", "worker", "selftest")
# Libraries import these modules if they can, for functions that the daemon does not use: pysyncobj for its own
# transport, msgspec for older Pythons, and asyncio for TLS.
_UNUSED_MODULES = {"raft": ("cryptography.fernet", "typing_extensions"), "guard": ("ssl", "typing_extensions")}


def main() -> int:
    """Run what the first argument names, and return the exit code."""
    # The compiled program replaces argv[0] by its own path, also when it is started through a link.
    compiled = globals().get("__compiled__")
    name = os.path.basename(compiled.original_argv0 if compiled else sys.argv[0])
    prog = name if name == "girginosvm-center" else "girginosvm"
    words = _with_command_first(sys.argv[1:])
    command = words[0] if words else ""
    if command in ("--version", "-V", "version"):
        from girginosvm import __version__

        sys.stdout.write(f"{prog} {__version__}\n")
        return 0
    if command == "help" and len(words) == 2 and words[1] in _DAEMONS:
        command, words = words[1], [words[1], "--help"]
    is_daemon = {"portal": "--serve" in words, "selftest": "--cluster" not in words}.get(command)
    if is_daemon or command in ("raft", "agent", "guard", "__selftest"):
        return _run_daemon(command, words[1:])
    if command == "worker":
        from girginosvm.daemon.worker import main as worker

        return worker.main(words[1:])
    if command == "__migration-channel":
        from girginosvm.hypervisor.migration import channel

        return channel.main()
    if command == "__read-image":
        from girginosvm.hypervisor.storage.image_files import reader

        return reader.main(words[1:])
    if command == "__ceph-pool":
        from girginosvm.hypervisor.shared_storage.ceph import pool_process

        pool_process.main()
    if command == "__scan-disks":
        from girginosvm.hypervisor.disks import scan

        scan.main(words[1:])
    if command == "__luns":
        from girginosvm.hypervisor.lun import service as lun_service

        return lun_service.main()
    if command == "__packages":
        from girginosvm.hypervisor.packages import service

        return service.main(words[1:])
    if command == "__shut-down-guests":
        from girginosvm.daemon import guest_shutdown

        guest_shutdown.main(words[1:])
    if command == "__check-release":
        from girginosvm.daemon import release_check

        return release_check.main(words[1:])
    if command == "__complete":
        from girginosvm.cli import local
        from girginosvm.cli.parsing import completion
        from girginosvm.core.system.root import resolve_root

        return completion.main(words[1:], local.resolve_socket(None, resolve_root(None, os.environ), os.environ))
    return _run_command_line(words, prog)


def _run_command_line(words: list[str], prog: str) -> int:
    import gc

    gc.disable()
    from girginosvm.cli.main import main as run

    gc.freeze()  # no collection has to visit the modules, not even that at the exit
    gc.enable()
    return run(words, prog)


def _with_command_first(words: list[str]) -> list[str]:
    """Move global options, such as `--root DIR`, behind a command that reads its options itself."""
    if not words or not words[0].startswith("-") or {*_DAEMONS, "portal"}.isdisjoint(words):
        return words
    from girginosvm.cli.parsing.command_parser import split_global_options

    options, rest = split_global_options(words)
    if len(rest) == 2 and rest[0] == "help" and rest[1] in _DAEMONS:
        return rest
    has_own_options = rest and (rest[0] in _DAEMONS or (rest[0] == "portal" and "--serve" in rest))
    return [rest[0], *options, *rest[1:]] if has_own_options else words


def _run_daemon(command: str, words: list[str]) -> int:
    import gc
    from importlib import import_module

    gc.disable()
    # When aiohttp is imported, it loads the host's CA certificates into a default TLS context, which takes as long as a
    # tenth of the start. Every connection of this program has a context of its own.
    ca_variables = {name: os.environ.get(name) for name in ("SSL_CERT_FILE", "SSL_CERT_DIR")}
    os.environ.update(dict.fromkeys(ca_variables, os.devnull))
    hidden = [name for name in _UNUSED_MODULES.get(command, ()) if name not in sys.modules]
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    # The compiler includes only modules that are named literally.
    if command == "raft":
        module = import_module("girginosvm.daemon.raft_process.main")
    elif command == "agent":
        module = import_module("girginosvm.daemon.agent.main")
    elif command == "guard":
        module = import_module("girginosvm.daemon.guard_process")
    elif command == "portal":
        module = import_module("girginosvm.daemon.portal_process")
    else:
        module = import_module("girginosvm.daemon.selftest")
    for name in hidden:
        del sys.modules[name]
    for name, value in ca_variables.items():
        del os.environ[name]
        if value is not None:
            os.environ[name] = value
    # Modules are never freed. Free what their import has left, exclude them from garbage collection, and collect less
    # often than by default.
    gc.collect()
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)
    gc.enable()
    return int(module.main(words) or 0)


if __name__ == "__main__":
    sys.exit(main())
