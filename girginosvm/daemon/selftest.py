"""``girginosvm selftest``: checks that an installation is complete and works on this host, also without Python.

Imports every module, because one that the compiler has left out fails only then. Uses the important libraries once, and
runs a node on a fake host (``selftest_node``). Everything happens in a temporary directory. ``--host`` tests the real
node instead (``selftest_host``).
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import pkgutil
import re
import signal
import ssl
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import girginosvm
from girginosvm.core.parsing.options import StoreOnceNotEmpty
from girginosvm.core.system.root import resolve_root
from girginosvm.daemon import selftest_host, selftest_node
from girginosvm.daemon.passkeys import webauthn
from girginosvm.http.certificates.tls import CertificateStore

# The packages of requirements/run.in, and C accelerators whose absence Python does not report.
THIRD_PARTY: Final = (
    "_json",
    "_bisect",
    "_heapq",
    "acme.client",
    "aiohttp",
    "apsw",
    "argon2",
    "asyncssh",
    "bcrypt",
    "cryptography.x509",
    "fido2.server",
    "joserfc.jwt",
    "libvirt",
    "libvirtaio",
    "markdown_it",
    "msgspec",
    "pycdlib",
    "pyrage",
    "pyroute2",
    "pysyncobj",
    "rich._unicode_data.unicode17-0-0",
    "rich.table",
    "rich_argparse",
    "segno",
    "yaml",
    "yaml._yaml",
    "zstandard",
)
# libvirt belongs to the host, and a witness needs none. A libvirt that exists but cannot be loaded is a failure.
_NO_LIBVIRT: Final = re.compile(r"libvirt(-\w+)?\.so[.\d]*: cannot open shared object file")
_DESCRIPTION: Final = """\
Check that this installation is complete. Uses a temporary directory and
simulated VMs; the node and the VMs of this host are not affected.

With --host, the running node tests this host instead: it starts a real VM of
64 MiB with a filter and a snapshot, and deletes it. It lists what SELinux or
AppArmor has denied.
This needs root and no quorum; other VMs and other nodes are not affected.

With --cluster, all nodes run the acceptance test. Its options and exit codes:
girginosvm selftest --cluster --help"""
_EXIT_CODES: Final = """\
exit codes:
  0  passed, perhaps with warnings
  1  failed
  2  wrong input
  3  --host: not run as root
  5  --host: the node runs no VMs, since it is a witness or has a fake host
  7  --host: not tested; the node is stopped, or memory or disk space is short
  8  --host: the node ended during the test"""


class _NoLibvirtError(Exception):
    """The host has no libvirt."""


def _import_modules(required: list[str]) -> None:
    """Import all modules of this package and of the libraries, and those that ``required`` names."""
    found = (module.name for module in pkgutil.walk_packages(girginosvm.__path__, "girginosvm."))
    missing: dict[str, str] = {}  # the first module for each reason
    for name in dict.fromkeys((*THIRD_PARTY, *found, *required)):
        if name == "girginosvm.__main__":
            continue
        try:
            import_module(name)
        except Exception as error:
            if not _NO_LIBVIRT.match(str(error)):
                missing.setdefault(f"{type(error).__name__}: {error}", name)
    if missing:
        raise ImportError("cannot import " + ", ".join(f"{name} ({reason})" for reason, name in missing.items()))


def _use_sqlite() -> None:
    rows = import_module("apsw").Connection(":memory:").execute("SELECT json_extract('[7]', '$[0]')").fetchall()
    if rows != [(7,)]:
        raise ValueError(f"unexpected result: {rows}")


def _use_argon2() -> None:
    hasher = import_module("argon2").PasswordHasher(time_cost=1, memory_cost=64, parallelism=1)
    hasher.verify(hasher.hash("a"), "a")


def _use_fido2() -> None:
    """Verify the signature of a new passkey. That needs the library's data file, and its classes' type hints."""
    from cryptography.hazmat.primitives.asymmetric import ec
    from cryptography.hazmat.primitives.hashes import SHA256
    from fido2 import cbor, cose, utils
    from fido2.webauthn import AuthenticatorData, CollectedClientData

    key, encode = ec.generate_private_key(ec.SECP256R1()), webauthn.encode
    client = CollectedClientData.create("webauthn.get", bytes(16), "https://localhost")
    data = AuthenticatorData.create(utils.sha256(b"localhost"), AuthenticatorData.FLAG.UP, 1)
    signature = key.sign(data + client.hash, ec.ECDSA(SHA256()))
    response = {"clientDataJSON": encode(client), "authenticatorData": encode(data), "signature": encode(signature)}
    answer = webauthn.parse(json.dumps({"id": "AA", "rawId": "AA", "response": response}))
    public_key = encode(cbor.encode(cose.CoseKey.for_name("ES256").from_cryptography_key(key.public_key())))
    if webauthn.verify_signature(answer, "localhost", public_key) is None:
        raise ValueError("a correct signature was refused")


def _use_tls(directory: Path) -> None:
    """Connect a client with a server in this process, which has a new certificate."""
    certificates = CertificateStore(directory)
    certificates.ensure_certificate(["localhost"])
    client_context = ssl.create_default_context(cafile=str(certificates.ca_file))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server, server_hostname="localhost")
    server = certificates.server_context().wrap_bio(to_server, to_client, server_side=True)
    waiting = [client, server]
    while waiting:
        side = waiting.pop(0)
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            waiting.append(side)


def _use_netlink() -> None:
    with import_module("pyroute2").IPRoute() as route:
        if not route.link_lookup(ifname="lo"):
            raise ValueError("there is no network device lo")


def _use_libvirt() -> None:
    try:
        libvirt = import_module("libvirt")
    except ImportError as error:
        if _NO_LIBVIRT.match(str(error)):
            raise _NoLibvirtError from error
        raise
    connection = libvirt.open("test:///default")
    try:
        if not connection.listAllDomains():
            raise ValueError("the test driver has no domain")
    finally:
        connection.close()


def _start_ceph_process() -> None:
    asyncio.run(import_module("girginosvm.hypervisor.shared_storage.ceph.process_client").check_installation())


def _check_command_table() -> None:
    registry = import_module("girginosvm.features.registry").REGISTRY
    generated = import_module("girginosvm.cli.generate_command_table").command_table(registry)[0]
    if generated != list(import_module("girginosvm.cli.command_table").COMMANDS):
        raise ValueError("cli/command_table.py does not match the features")


def _run_checks(directory: Path, modules: list[str]) -> int:
    """Run all checks, print a line for each, and return how many failed."""
    checks: tuple[tuple[str, Callable[[], None]], ...] = (
        ("modules", partial(_import_modules, modules)),
        ("database (SQLite)", _use_sqlite),
        ("password hashing", _use_argon2),
        ("passkeys", _use_fido2),
        ("TLS", partial(_use_tls, directory / "tls")),
        ("network (netlink)", _use_netlink),
        ("libvirt", _use_libvirt),
        ("process for Ceph", _start_ceph_process),
        ("command line", _check_command_table),
        ("node with a VM on a simulated host", partial(selftest_node.check, directory / "node")),
    )
    failures = 0
    for name, check in checks:
        result = "ok"
        try:
            check()
        except _NoLibvirtError:
            result = "not installed on this host; girginosvm needs it to run VMs"
        except Exception as error:
            failures += 1
            result = f"FAILED: {error or type(error).__name__}"
        sys.stdout.write(f"{name}: {result}\n")
        sys.stdout.flush()
    return failures


def _exit(*_: object) -> None:
    sys.exit(128 + signal.SIGTERM)  # so that temporary files are deleted


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of the arguments. Its help is also a part of the man page."""
    parser = argparse.ArgumentParser(
        prog="girginosvm selftest",
        description=_DESCRIPTION,
        epilog=_EXIT_CODES,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("modules", metavar="MODULE", nargs="*", help="Python module that must be part of it")
    parser.add_argument("--host", action="store_true", help="test this host with a real VM")
    parser.add_argument(
        "--root", action=StoreOnceNotEmpty, metavar="DIR", help="with --host: root directory of the node (default: /)"
    )
    return parser


def main(arguments: list[str]) -> int:
    """Check this installation, or the host, and return the exit code."""
    parser = build_parser()
    options = parser.parse_args(arguments)
    if options.host and options.modules:
        parser.error("--host takes no name: it tests the host on which it runs")
    if options.root and not options.host:
        parser.error("--root needs --host")
    if options.host:
        return selftest_host.run(resolve_root(options.root, os.environ))
    return _check_installation(options.modules)


def _check_installation(modules: list[str]) -> int:
    started_s = time.monotonic()
    previous_handler = signal.signal(signal.SIGTERM, _exit)
    try:
        with TemporaryDirectory(prefix="girginosvm-") as directory:
            failures = _run_checks(Path(directory), modules)
    finally:
        signal.signal(signal.SIGTERM, previous_handler)
    duration_s = time.monotonic() - started_s
    result = f"{failures} of the checks failed" if failures else "nothing is missing"
    sys.stdout.write(f"girginosvm {girginosvm.__version__}: {result} ({duration_s:.1f} s)\n")
    return 1 if failures else 0
