"""The files of exports, below a directory that is empty after a boot: a record and a directory of sockets for each VM.

All QEMU processes have the same user. So only root may enter the directory of the sockets, except while QEMU creates
its own there, under a name that no other QEMU can list or guess.
"""

from __future__ import annotations

import contextlib
import os
import secrets
import shutil
from collections.abc import Iterator
from pathlib import Path

import msgspec

from girginosvm.core.backup.exports import ExportSpec
from girginosvm.core.errors import disk_error
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.apparmor.confinement import backup_socket_name


class ExportFiles:
    """The methods that write raise HostError ``directory-refused`` or ``disk-full``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def sockets(self, vm: str) -> Path:
        """Return the directory of a VM's sockets."""
        return self._directory / backup_socket_name(self._directory, vm)

    def new_socket(self, vm: str) -> Path:
        """Return a path for a socket."""
        return self.sockets(vm) / secrets.token_hex(8)

    def create(self, spec: ExportSpec) -> None:
        """Record an export, before anything else is done for it."""
        temporary = self._record(spec.vm).with_suffix(".new")
        with _writing(self._directory):
            self._directory.mkdir(parents=True, exist_ok=True)
            self._directory.chmod(0o711)
            temporary.touch(mode=0o600)
            temporary.write_bytes(msgspec.json.encode(spec))
            temporary.rename(self._record(spec.vm))
            self.sockets(spec.vm).mkdir(mode=0o700, exist_ok=True)

    @contextlib.contextmanager
    def open_to_qemu(self, vm: str, group: int) -> Iterator[None]:
        """Let QEMU create its socket."""
        with _writing(self.sockets(vm)):
            os.chown(self.sockets(vm), -1, group)
            self.sockets(vm).chmod(0o730)
        try:
            yield
        finally:
            with _writing(self.sockets(vm)):
                self.sockets(vm).chmod(0o700)

    def find(self, vm: str) -> ExportSpec | None:
        """Return the request of a VM's export, if it has one."""
        try:
            return msgspec.json.decode(self._record(vm).read_bytes(), type=ExportSpec)
        except FileNotFoundError:
            return None

    def list(self) -> tuple[ExportSpec, ...]:
        """Return the requests of all exports, ordered by VM."""
        found = (self.find(path.stem) for path in sorted(path_checks.glob(self._directory, "*.json")))
        return tuple(spec for spec in found if spec is not None)

    def remove(self, vm: str) -> None:
        """Delete the sockets, and last the record."""
        shutil.rmtree(self.sockets(vm), ignore_errors=True)
        with _writing(self._directory):
            self._record(vm).unlink(missing_ok=True)

    def _record(self, vm: str) -> Path:
        return self._directory / f"{vm}.json"


@contextlib.contextmanager
def _writing(directory: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise disk_error("directory-refused", str(directory), error) from error
