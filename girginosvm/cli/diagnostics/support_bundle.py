"""``doctor bundle``: collects diagnostics of a node into one file, without secrets.

It works without the agent. Parts that cannot be collected are listed in the manifest with the reason. Nothing that may
hold secrets is collected: no VM definitions, user data, serial output or reasons given by users. Every part is passed
through ``redact`` nevertheless.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import json
import os
import platform
import stat
import tarfile
import time
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

from girginosvm import __version__
from girginosvm.cli import local
from girginosvm.cli.client import Client
from girginosvm.cli.diagnostics import offline
from girginosvm.cli.errors import CliError
from girginosvm.cli.running_service import find_running_service
from girginosvm.core import settings
from girginosvm.core.errors import Problem
from girginosvm.core.texts.redaction import Redactor
from girginosvm.hypervisor.net import management_ports
from girginosvm.hypervisor.net.filter_table import NAME as TABLE
from girginosvm.hypervisor.process import run

_MAX_PART_BYTES: Final = 4 * 1024 * 1024
_MAX_LISTED_FILES: Final = 20_000
_PROGRAM_TIMEOUT_S: Final = 20.0
RunProgram = Callable[[tuple[str, ...]], str]
_API_PARTS: Final = {
    "quorum": "/v1/quorum",
    "doctor": "/v1/doctor",
    "membership": "/v1/membership",
    "health": "/v1/health",
    "nodes": "/v1/nodes?limit=500",
    "networks": "/v1/networks?limit=500",
    "pools": "/v1/pools?limit=500",
    "images": "/v1/images?limit=500",
    "operations": "/v1/operations?limit=200&sort=-created_at",
}


def default_name() -> str:
    """Return the name of a new bundle in the current directory."""
    return f"girginosvm-{platform.node().split('.')[0]}-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar.gz"


class SupportBundle:
    """Collects the parts, removes secrets and writes the file. ``run_program`` returns the output of a host program."""

    def __init__(
        self, root: str, environment: Mapping[str, str], client: Client, *, run_program: RunProgram | None = None
    ) -> None:
        self._root = root
        self._environment = environment
        self._client = client
        self._run_program = run_program or _run_program
        self._redactor = Redactor(*offline.known_secrets(root, environment))
        self.missing: dict[str, str] = {}

    def write(self, name: str) -> dict[str, Any]:
        """Create the bundle with mode 0600. An existing file is not overwritten, and an incomplete one is removed."""
        path = Path(name)
        try:
            handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC | os.O_NOFOLLOW, 0o600)
        except FileExistsError:
            detail = f"{path} already exists, and will not be overwritten"
            raise CliError("Conflict", "bundle-exists", detail, hint="use another file name") from None
        except OSError as error:
            raise _write_failed(path, error) from error
        try:
            with os.fdopen(handle, "wb") as file:
                names = self._pack(file)
                file.flush()
                os.fsync(file.fileno())
        except OSError as error:
            path.unlink(missing_ok=True)
            raise _write_failed(path, error) from error
        except BaseException:
            path.unlink(missing_ok=True)
            raise
        return {
            "file": str(path.resolve()),
            "size_bytes": path.stat().st_size,
            "parts": len(names),
            "missing": [{"part": part, "why": self._redactor.redact(reason)} for part, reason in self.missing.items()],
        }

    def _pack(self, file: Any) -> list[str]:
        names = []
        directory = f"girginosvm-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}"
        with tarfile.open(fileobj=file, mode="w:gz") as tar:
            for name, text in self.parts():
                data = self._redactor.redact(text[-_MAX_PART_BYTES:]).encode("utf-8", "backslashreplace")
                entry = tarfile.TarInfo(f"{directory}/{self._redactor.redact(name)}")
                entry.size, entry.mode, entry.mtime = len(data), 0o600, int(time.time())
                tar.addfile(entry, io.BytesIO(data))
                names.append(name)
        return names

    def parts(self) -> Iterator[tuple[str, str]]:
        """Yield the name and text of each part, with the manifest as the last one."""
        names = []
        for name, collect in self._collectors():
            try:
                text = collect()
            except CliError as error:
                self.missing[name] = error.detail
            except Problem as problem:
                self.missing[name] = problem.detail
            except Exception as error:  # one missing part must not prevent the bundle
                self.missing[name] = f"{type(error).__name__}: {error}"
            else:
                names.append(name)
                yield name, text
        yield "manifest.json", _json({"parts": names, "missing": self.missing, "made_by": __version__})

    def _settings(self) -> dict[str, Any]:
        environment, options = find_running_service(self._root) or (self._environment, {})
        return local.settings(self._root, environment, **options)

    def _collectors(self) -> Iterator[tuple[str, Callable[[], str]]]:
        uri = self._libvirt_uri()
        yield "about.json", lambda: _json(_system_info())
        yield "settings.json", lambda: _json(self._settings())
        for name, path in _API_PARTS.items():
            yield f"agent/{name}.json", partial(self._fetch, path)
        yield "files/doctor.json", lambda: _json(offline.diagnose(self._root, self._environment, ""))
        yield "files/tables.json", lambda: _json(offline.database_summary(self._path("db", "state.db")))
        yield "files/list.txt", lambda: "\n".join(_list_files(self._path()))
        for unit in (f"girginosvm{name}" for name in ("", "-raft", "-guard", "-guests", "-portal", "-worker@*")):
            log = ("journalctl", "-u", unit, "-n", "5000", "--no-pager", "-o", "short-iso")
            yield f"logs/{unit.removesuffix('@*')}.txt", partial(self._run_program, log)
        for name, command in _host_commands(uri).items():
            yield f"host/{name}", partial(self._run_program, command)

    def _fetch(self, path: str) -> str:
        return _json(self._client.get(path).value)

    def _path(self, *parts: str) -> Path:
        return settings.Settings(root=self._root).path(*parts)

    def _libvirt_uri(self) -> str:
        """Return the URI of libvirt, or an empty string for a node without libvirt."""
        try:
            config = settings.load(self._root, self._environment)
        except Problem:
            return settings.Settings().libvirt_uri
        return "" if config.witness or config.fake_host else config.libvirt_uri


def _host_commands(uri: str) -> dict[str, tuple[str, ...]]:
    """Return the commands that describe the host, by the name of their part. None of them changes anything."""
    commands = {
        "nft-bridge.txt": ("nft", "list", "table", "bridge", TABLE),
        "nft-inet.txt": ("nft", "list", "table", "inet", TABLE),
        "nft-nodes.txt": ("nft", "list", "table", "bridge", management_ports.TABLE),
        "addresses.txt": ("ip", "-br", "address"),
        "links.txt": ("ip", "-br", "link"),
        "listening.txt": ("ss", "-ltn"),
        "disks.txt": ("df", "-hT"),
        "memory.txt": ("free", "-m"),
        "kernel.txt": ("journalctl", "--dmesg", "--priority=warning", "--no-pager"),  # the agent may not run dmesg
    }
    if uri:
        virsh = ("virsh", "-c", uri)
        commands |= {
            "virsh-version.txt": (*virsh, "version"),
            "virsh-list.txt": (*virsh, "list", "--all"),
            "virsh-node.txt": (*virsh, "nodeinfo"),
            "virsh-capabilities.xml": (*virsh, "capabilities"),
        }
    return commands


def _run_program(command: tuple[str, ...]) -> str:
    result = asyncio.run(run(*command, timeout_s=_PROGRAM_TIMEOUT_S, max_bytes=_MAX_PART_BYTES))
    if result.code:
        message = " ".join((result.err or result.out).split())
        raise CliError("HostFault", "", f"{command[0]} ended with {result.code}: {message[-300:]}")
    return result.out


def _system_info() -> dict[str, Any]:
    system = {}
    with contextlib.suppress(OSError):  # the file is optional (os-release(5))
        lines = Path("/etc/os-release").read_text(encoding="utf-8").splitlines()
        system = {name: value.strip('"') for name, equals, value in (line.partition("=") for line in lines) if equals}
    libraries = {}
    for name in ("msgspec", "apsw", "aiohttp", "cryptography", "pysyncobj", "libvirt-python"):
        from importlib.metadata import PackageNotFoundError, version  # slow to import

        with contextlib.suppress(PackageNotFoundError):  # the compiled executable has no package metadata
            libraries[name] = version(name)
    return {
        "girginosvm": __version__,
        "python": platform.python_version(),
        "libraries": libraries,
        "system": system.get("PRETTY_NAME", ""),
        "kernel": platform.release(),
        "machine": platform.machine(),
        "processors": os.cpu_count(),
        "at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
        "up_s": round(time.clock_gettime(time.CLOCK_BOOTTIME)),
        "load": os.getloadavg(),
    }


def _list_files(directory: Path) -> Iterator[str]:
    """Return a line for each file with its mode, owner, size, allocated bytes, time and name."""
    for n, path in enumerate(sorted(directory.rglob("*"))):
        if n == _MAX_LISTED_FILES:
            yield f"... there are more than {_MAX_LISTED_FILES:,}"
            return
        with contextlib.suppress(OSError):  # removed in the meantime
            status = path.lstat()
            at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(status.st_mtime))
            owner = f"{status.st_uid}:{status.st_gid}"
            size = f"{status.st_size:>14} {status.st_blocks * 512:>14}"
            yield f"{stat.filemode(status.st_mode)} {owner:>11} {size} {at} {path.relative_to(directory)}"


def _json(value: Any) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False, default=str) + "\n"


def _write_failed(path: Path, error: OSError) -> CliError:
    detail = f"cannot write {path}: {error.strerror}"
    return CliError(
        "HostFault", "bundle-not-written", detail, hint="to check free space and permissions: df -h; ls -ld ."
    )
