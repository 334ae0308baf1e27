"""The files of a remote destination that allows only a few connections from each node."""

from __future__ import annotations

import threading
from pathlib import Path
from typing import BinaryIO

from girginosvm.backup.stores.connections import Connections
from girginosvm.backup.stores.rclone import Answer, RcloneFiles, rest_environment
from girginosvm.backup.stores.restic_relay import ResticRelay
from girginosvm.core.backup.destinations import DestinationSpec


class LimitedFiles:
    """See ``Files``. Each step needs one connection, and waits for it. So does each request of restic."""

    def __init__(self, spec: DestinationSpec, bandwidth_bytes_s: int = 0) -> None:
        assert spec.connections_directory, "the node has not said where it counts connections"
        self._files = RcloneFiles(spec, bandwidth_bytes_s)
        self._connections = Connections(Path(spec.connections_directory), spec.connections, self._files.disconnect)
        self._lock = threading.Lock()
        self._relay: ResticRelay | None = None

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """See ``Files``."""
        with self._connections.use():
            self._files.write(path, source, size)

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """See ``Files``."""
        with self._connections.use():
            self._files.read(path, target, offset, length)

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """See ``Files``."""
        with self._connections.use():
            return self._files.list_files(directory, recursive=recursive)

    def size_of(self, path: str) -> int | None:
        """See ``Files``."""
        with self._connections.use():
            return self._files.size_of(path)

    def free_bytes(self) -> int | None:
        """See ``Files``."""
        with self._connections.use():
            return self._files.free_bytes()

    def list_directories(self, directory: str) -> list[str]:
        """See ``Files``."""
        with self._connections.use():
            return self._files.list_directories(directory)

    def create_directory(self, directory: str) -> None:
        """rclone creates directories with their first file."""

    def delete(self, path: str) -> None:
        """See ``Files``."""
        with self._connections.use():
            self._files.delete(path)

    def delete_tree(self, directory: str) -> None:
        """See ``Files``. rclone gets only the empty directories, because it would list and delete at the same time."""
        with self._connections.use():
            paths = self._files.list_paths(directory)
        for path in paths:
            self.delete(path)
        with self._connections.use():
            self._files.delete_tree(directory)

    def restic_environment(self, directory: str) -> dict[str, str]:
        """See ``Files``."""
        with self._lock:
            self._relay = self._relay or ResticRelay(self._forward)
            return rest_environment(self._relay.server_port, self._relay.password, directory)

    def close(self) -> None:
        """See ``Files``."""
        self._files.close()
        self._connections.close()
        with self._lock:
            if self._relay is not None:
                self._relay.stop()

    def _forward(self, method: str, target: str, body: bytes, headers: dict[str, str]) -> Answer:
        with self._connections.use():
            return self._files.forward(method, target, body, headers)
