"""The files of a remote destination, through rclone."""

from __future__ import annotations

import base64
import contextlib
import http.client
import threading
from collections.abc import Iterator
from http import HTTPStatus
from typing import Any, BinaryIO, Final, NamedTuple
from urllib.parse import quote

import msgspec

from girginosvm.backup.stores.files import BLOCK_BYTES, TransferError, new_partial_path
from girginosvm.backup.stores.rclone_server import USER, RcloneServer
from girginosvm.core.backup.destinations import DestinationSpec, FileMissing

# rclone notices a silent server after 2 minutes. This is for an rclone that hangs, and must allow for large lists.
_TIMEOUT_S: Final = 900
# These show a file only after its upload has ended. The others write in place, so we rename.
_ATOMIC_KINDS: Final = ("s3", "gdrive")
_LIST_OPTIONS: Final = {"noModTime": True, "noMimeType": True}


class _Entry(msgspec.Struct, frozen=True, rename="pascal"):
    path: str
    name: str
    size: int
    is_dir: bool


class _Listing(msgspec.Struct, frozen=True):
    entries: list[_Entry] = msgspec.field(name="list")


class _DirectoryMissing(TransferError):
    """The server answers, and does not have a directory."""


class Answer(NamedTuple):
    """What rclone has answered to a request of restic."""

    status: int
    headers: dict[str, str]
    body: bytes


def authorization(password: str) -> str:
    """Return the header with which a request signs in to a server on loopback."""
    return f"Basic {base64.b64encode(f'{USER}:{password}'.encode()).decode()}"


def rest_environment(port: int, password: str, directory: str) -> dict[str, str]:
    """Return the variables with which restic finds a repository at a server on loopback."""
    return {
        "RESTIC_REPOSITORY": f"rest:http://127.0.0.1:{port}/{quote(directory)}/",
        "RESTIC_REST_USERNAME": USER,
        "RESTIC_REST_PASSWORD": password,
    }


class RcloneFiles:
    """See ``Files``. rclone is started at the first use, and again if it has ended."""

    def __init__(self, spec: DestinationSpec, bandwidth_bytes_s: int = 0) -> None:
        self._spec = spec
        self._bandwidth_bytes_s = bandwidth_bytes_s
        self._lock = threading.Lock()
        self._server: RcloneServer | None = None
        self._is_closed = False

    def write(self, path: str, source: BinaryIO, size: int) -> None:
        """See ``Files``."""
        if self._spec.kind in _ATOMIC_KINDS:
            self._post(path, source, size)
            return
        partial, remote = new_partial_path(), self._running().remote
        try:
            self._post(partial, source, size)
            self._call("movefile", srcFs=remote, srcRemote=partial, dstFs=remote, dstRemote=path)
        except TransferError as error:
            with contextlib.suppress(TransferError):
                self.delete(partial)
                error.is_full = error.is_full or not self._has_room(size)
            raise

    def read(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        """See ``Files``."""
        if length == 0:
            return
        try:
            self._get(path, target, offset, length)
        except TransferError:
            size = self.size_of(path)  # rclone 1.60 answers every failure with "not found"
            if size is None:
                raise FileMissing(path) from None
            if size > offset:
                raise

    def list_files(self, directory: str, *, recursive: bool) -> dict[str, int]:
        """See ``Files``."""
        return {entry.name: entry.size for entry in self._list(directory, recursive) if not entry.is_dir}

    def size_of(self, path: str) -> int | None:
        """See ``Files``."""
        directory, _, name = path.rpartition("/")
        return self.list_files(directory, recursive=False).get(name)

    def free_bytes(self) -> int | None:
        """See ``Files``. FTP and S3 have no such question, and not every other server answers it."""
        remote = self._running().remote
        try:
            free = msgspec.json.decode(self._call("about", fs=remote)).get("free")
        except TransferError:
            return None
        return free if isinstance(free, int) and free >= 0 else None

    def list_directories(self, directory: str) -> list[str]:
        """See ``Files``."""
        return [entry.name for entry in self._list(directory, recursive=False) if entry.is_dir]

    def list_paths(self, directory: str) -> list[str]:
        """Return the whole paths of all files below a directory."""
        return [entry.path for entry in self._list(directory, recursive=True) if not entry.is_dir]

    def create_directory(self, directory: str) -> None:
        """rclone creates directories with their first file."""

    def delete(self, path: str) -> None:
        """See ``Files``."""
        server = self._running()
        try:
            # Not by the remote control: the REST server would remember the file.
            with self._request(server, server.data_port, "DELETE", _target(path)) as response:
                if response.status != HTTPStatus.OK:
                    raise server.to_error(f"{path}: {response.reason}")
        except TransferError as error:
            if self.size_of(path) is not None:
                raise server.to_error(server.logged_error(path) or str(error)) from error

    def delete_tree(self, directory: str) -> None:
        """See ``Files``."""
        try:
            self._call("purge", fs=self._running().remote, remote=directory)
        except TransferError:
            if self._list(directory, recursive=False):
                raise
        # rclone only logs a list that has failed, and a bucket has no directory whose removal would fail then.
        # MinIO still lists a directory that has only old versions.
        if self._spec.kind == "s3" and self.list_paths(directory):
            raise TransferError(f"{directory}: some files were not deleted")

    def restic_environment(self, directory: str) -> dict[str, str]:
        """See ``Files``."""
        server = self._running()
        return rest_environment(server.data_port, server.password, directory)

    def forward(self, method: str, target: str, body: bytes, headers: dict[str, str]) -> Answer:
        """Pass a request of restic on to rclone."""
        server = self._running()
        with self._request(server, server.data_port, method, target, body or None, headers) as response:
            return Answer(response.status, dict(response.getheaders()), response.read())

    def close(self) -> None:
        """See ``Files``."""
        self._is_closed = True
        self.disconnect()

    def disconnect(self) -> None:
        """End all connections. The next step opens new ones."""
        with self._lock:
            if self._server is not None:
                self._server.stop()

    def _running(self) -> RcloneServer:
        with self._lock:
            if self._is_closed:
                raise TransferError("the destination was closed", is_permanent=True)
            if self._server is None or not self._server.is_running:
                self._server = RcloneServer(self._spec, self._bandwidth_bytes_s)
            return self._server

    def _post(self, path: str, source: BinaryIO, size: int) -> None:
        server, headers = self._running(), {"Content-Length": str(size)}
        try:
            with self._request(server, server.data_port, "POST", _target(path), source, headers) as response:
                if response.status != HTTPStatus.OK:
                    raise server.to_error(f"{path}: {response.reason}")
        except TransferError as error:
            raise server.to_error(server.logged_error(path) or str(error)) from error

    def _get(self, path: str, target: BinaryIO, offset: int, length: int | None) -> None:
        server, is_part = self._running(), offset > 0 or length is not None
        headers = {"Range": f"bytes={offset}-{'' if length is None else offset + length - 1}"} if is_part else {}
        with self._request(server, server.data_port, "GET", _target(path), None, headers) as response:
            if response.status != (HTTPStatus.PARTIAL_CONTENT if is_part else HTTPStatus.OK):
                raise server.to_error(f"{path}: the server did not send the file")
            while block := response.read(BLOCK_BYTES):
                target.write(block)
            if response.length:
                raise server.to_error(f"{path}: the transfer ended early")

    def _has_room(self, size: int) -> bool:
        """SFTP has no error for a full disk, but OpenSSH reports its free space."""
        free = self.free_bytes()
        return free is None or free >= size

    def _list(self, directory: str, recursive: bool) -> list[_Entry]:
        options = _LIST_OPTIONS | {"recurse": recursive}
        try:
            answer = self._call("list", fs=self._running().remote, remote=directory, opt=options)
        except _DirectoryMissing:
            return []
        return msgspec.json.decode(answer, type=_Listing).entries

    def _call(self, operation: str, **parameters: Any) -> bytes:
        """Run an operation of the remote control (rclone.org/rc)."""
        server, body = self._running(), msgspec.json.encode(parameters)
        headers = {"Content-Type": "application/json"}
        with self._request(server, server.control_port, "POST", f"/operations/{operation}", body, headers) as response:
            answer = response.read()
        if response.status == HTTPStatus.OK:
            return answer
        try:
            reason = str(msgspec.json.decode(answer)["error"])
        except msgspec.DecodeError, KeyError, TypeError:
            reason = response.reason
        raise _DirectoryMissing(reason) if reason.endswith("directory not found") else server.to_error(reason)

    @contextlib.contextmanager
    def _request(
        self,
        server: RcloneServer,
        port: int,
        method: str,
        target: str,
        body: bytes | BinaryIO | None = None,
        headers: dict[str, str] | None = None,
    ) -> Iterator[http.client.HTTPResponse]:
        headers = {"Authorization": authorization(server.password), **(headers or {})}
        if self._spec.connections:
            headers["Connection"] = "close"
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=_TIMEOUT_S, blocksize=BLOCK_BYTES)
        try:
            connection.request(method, target, body, headers)
            with connection.sock.dup() as end, connection.getresponse() as response:
                yield response
                if self._spec.connections:  # after the last byte, rclone still needs its connection for a moment
                    end.recv(1)
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, TimeoutError):
                server.stop()
            raise server.to_error(f"rclone: {error}") from error
        finally:
            connection.close()


def _target(path: str) -> str:
    return f"/{quote(path)}"
