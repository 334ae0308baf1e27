"""A client of restic's REST protocol (restic.readthedocs.io, "REST Backend").

A server has only repositories, and in each a ``config`` and five lists of files that are named after their SHA-256.
"""

from __future__ import annotations

import base64
import contextlib
import hashlib
import http.client
import io
from collections.abc import Iterable, Iterator
from http import HTTPStatus
from typing import BinaryIO, Final
from urllib.parse import quote

import msgspec

from girginosvm.backup.stores.bandwidth import BandwidthLimit
from girginosvm.backup.stores.files import BLOCK_BYTES, TransferError
from girginosvm.backup.stores.rclone import Answer
from girginosvm.backup.stores.web_client import WebClient
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.texts.phrases import phrase

KINDS: Final = ("index", "snapshots", "data", "keys", "locks")
_MAX_ANSWER_BYTES: Final = 256 << 20  # a list of all packs of 8 TiB has a fifth of that
_WITH_SIZES: Final = {"Accept": "application/vnd.x.restic.rest.v2"}
_FULL: Final = (HTTPStatus.INSUFFICIENT_STORAGE, HTTPStatus.REQUEST_ENTITY_TOO_LARGE)
_PASSING: Final = (HTTPStatus.REQUEST_TIMEOUT, HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.BAD_REQUEST)


class _Listed(msgspec.Struct, frozen=True):
    name: str
    size: int


class RestClient:
    """A file is named as ``REPOSITORY/config`` or ``REPOSITORY/KIND/NAME``. Each method raises TransferError."""

    def __init__(self, spec: DestinationSpec, bandwidth_bytes_s: int = 0) -> None:
        self._web = WebClient(spec.url, spec.ca_cert)
        self._limit = BandwidthLimit(bandwidth_bytes_s)
        login = base64.b64encode(f"{spec.user}:{spec.secrets.get('password', '')}".encode()).decode()
        self._headers = {"Authorization": f"Basic {login}"} if spec.user else {}

    def size_of(self, file: str) -> int | None:
        """Return the size of a file, or None if it does not exist."""
        with self._request("HEAD", file, HTTPStatus.NOT_FOUND) as response:
            length = response.getheader("Content-Length", "")
            if response.status == HTTPStatus.OK and not length.isdecimal():
                raise _not_understood(file)
            return int(length) if response.status == HTTPStatus.OK else None

    def list(self, directory: str) -> dict[str, int]:
        """Return the sizes of the files in ``REPOSITORY/KIND`` by their names."""
        with self._request("GET", f"{directory}/", HTTPStatus.NOT_FOUND, headers=_WITH_SIZES) as response:
            if response.status == HTTPStatus.NOT_FOUND:
                return {}
            try:
                listed = msgspec.json.decode(response.read(_MAX_ANSWER_BYTES), type=list[_Listed] | None)
            except msgspec.DecodeError:
                raise _not_understood(directory) from None
        return {file.name: file.size for file in listed or ()}

    def read(self, file: str, target: BinaryIO, offset: int = 0, length: int | None = None) -> bool:
        """Copy a file or a part of it to ``target``. Returns whether it exists."""
        is_part = offset > 0 or length is not None
        headers = {"Range": f"bytes={offset}-{offset + length - 1 if length else ''}"} if is_part else {}
        accepted = HTTPStatus.PARTIAL_CONTENT, HTTPStatus.NOT_FOUND, HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE
        try:
            with self._request("GET", file, *accepted, headers=headers) as response:
                if response.status not in (HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT):
                    return response.status != HTTPStatus.NOT_FOUND
                if response.status == HTTPStatus.OK and offset:  # rest-server sends a config only as a whole
                    response.read(offset)
                self._copy(file, response, target, length)
        except TransferError:
            # rclone begins to answer a request for a part behind the end of the file, and then breaks off.
            if not offset or (size := self.size_of(file)) is None or size > offset:
                raise
        return True

    def write(self, file: str, source: BinaryIO, size: int, *, may_replace: bool) -> None:
        """Store a file, unless it exists with this content. The protocol replaces a file only after its deletion."""
        if (stored_size := self.size_of(file)) is not None:
            stored = io.BytesIO()
            if stored_size == size and self.read(file, stored) and name_of(stored) == name_of(source):
                return
            if may_replace:
                self.delete(file)
        if file.endswith("/config"):  # only the other files create their directory
            self.create(file.removesuffix("/config"))
        source.seek(0)
        with self._request("POST", file, headers={"Content-Length": str(size)}, body=self._blocks(source)):
            pass

    def create(self, repository: str) -> None:
        """Create the directories of a repository, unless they exist."""
        with self._request("POST", f"{repository}/", query="?create=true"):
            pass

    def delete(self, file: str) -> None:
        """Delete a file, if it exists."""
        with self._request("DELETE", file, HTTPStatus.NOT_FOUND):
            pass

    def is_refused(self, method: str, file: str, body: bytes | None = None) -> bool:
        """Send a request that changes a file, and return whether the server has forbidden it."""
        refusals = HTTPStatus.FORBIDDEN, HTTPStatus.METHOD_NOT_ALLOWED
        with self._request(method, file, *refusals, body=body) as response:
            return response.status in refusals

    def forward(self, method: str, target: str, body: bytes, headers: dict[str, str]) -> Answer:
        """Pass a request of restic on to the server."""
        with self._web.request(method, target, headers | self._headers, body or None) as response:
            content = io.BytesIO()
            self._copy(target, response, content, _MAX_ANSWER_BYTES)
            return Answer(response.status, dict(response.getheaders()), content.getvalue())

    def _copy(self, file: str, response: http.client.HTTPResponse, target: BinaryIO, length: int | None) -> None:
        while length != 0 and (block := response.read(min(length or BLOCK_BYTES, BLOCK_BYTES))):
            self._limit.wait(len(block))
            target.write(block)
            length = length and length - len(block)
        if length != 0 and response.length:
            raise TransferError(f"{file}: the transfer ended early")

    def _blocks(self, source: BinaryIO) -> Iterator[bytes]:
        while block := source.read(BLOCK_BYTES):
            self._limit.wait(len(block))
            yield block

    @contextlib.contextmanager
    def _request(
        self,
        method: str,
        file: str,
        *accepted: int,
        query: str = "",
        headers: dict[str, str] | None = None,
        body: bytes | Iterable[bytes] | None = None,
    ) -> Iterator[http.client.HTTPResponse]:
        with self._web.request(method, f"/{quote(file)}{query}", (headers or {}) | self._headers, body) as response:
            if response.status not in (HTTPStatus.OK, *accepted):
                raise _refusal(method, file, response.status)
            yield response


def name_of(source: BinaryIO) -> str:
    """Return the name that a server demands for the content of a file."""
    source.seek(0)
    checksum = hashlib.sha256()
    while block := source.read(BLOCK_BYTES):
        checksum.update(block)
    return checksum.hexdigest()


def _not_understood(file: str) -> TransferError:
    return TransferError(phrase("{path}: the server does not answer like restic's REST server", path=file))


def _refusal(method: str, file: str, status: int) -> TransferError:
    """The reason has none of the server's own words, which could repeat the credentials."""
    is_permanent = status < HTTPStatus.INTERNAL_SERVER_ERROR and status not in _PASSING
    hint = None
    if (method, status) == ("DELETE", HTTPStatus.FORBIDDEN):
        hint = phrase("if the server runs in append-only mode, add --append-only")
    elif status == HTTPStatus.NOT_FOUND:
        hint = phrase("the endpoint of a REST server may have at most one directory")
    reason = f"{method} {file}: {status} {http.client.responses.get(status, '')}".rstrip()
    return TransferError(reason, is_full=status in _FULL, is_permanent=is_permanent, hint=hint or "")
