"""Tries and measures destinations."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import os
import secrets
from collections.abc import Iterator
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec

from girginosvm.backup.stores import Destination, deletion, open_destination
from girginosvm.backup.stores.connections import Connections
from girginosvm.backup.stores.directory import create_marker, is_on_network
from girginosvm.backup.stores.files import TEST_DIRECTORY, TransferError, destination_failed
from girginosvm.backup.stores.rclone_server import resolve_server
from girginosvm.backup.stores.rclone_settings import port_of
from girginosvm.core.backup.destination_jobs import (
    HostKey,
    MeasuredDestination,
    MeasureDestination,
    ReadHostKey,
    TriedDeletion,
    TriedDestination,
    TryDeletion,
    TryDestination,
)
from girginosvm.core.backup.destinations import MARKED_KINDS, MARKER_NAME, MARKER_TEXT, DestinationSpec
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.ids import is_uuid
from girginosvm.core.texts.phrases import phrase

_MEASURING_RETRY_S: Final = 30
_CLOSING_S: Final = 2  # a server may count a connection for a moment after it was closed
_CONNECT_TIMEOUT_S: Final = 10
# The order of rclone before 1.63, which cannot be told the type of the pinned key.
_KEY_ALGORITHMS: Final = (
    *(f"ecdsa-sha2-nistp{bits}" for bits in (256, 384, 521)),
    *("rsa-sha2-512", "rsa-sha2-256", "ssh-rsa", "ssh-ed25519"),
)


def try_destination(job: TryDestination, progress: ReportProgress) -> TriedDestination:
    """Do all that a backup does with files, without retries."""
    try:
        return _try(job)
    except (HostError, Invalid) as error:
        if error.code.startswith("destination-") and (options := _options_without_bucket(job.destination)):
            error.set_hint(phrase("the endpoint must not contain the bucket; try {options}", options=options))
        raise


def _options_without_bucket(spec: DestinationSpec) -> str:
    """Return the right options if the address of an S3 service seems to have the bucket, as many providers show it.

    Such an address is tried all the same, because a server may be named like its bucket.
    """
    address = urlsplit(spec.url)
    if spec.kind != "s3":
        return ""
    if spec.bucket in (directories := address.path.split("/")):
        return f"--endpoint {address._replace(path='/'.join(directories[: directories.index(spec.bucket)])).geturl()}"
    if (service := address.netloc.removeprefix(f"{spec.bucket}.")) != address.netloc:
        return f"--endpoint {address._replace(netloc=service).geturl()} --bucket-in-host"
    return ""


def _open(spec: DestinationSpec) -> contextlib.AbstractContextManager[Destination]:
    return open_destination(spec, retry_s=_CLOSING_S if spec.connections else 0)


def _try(job: TryDestination) -> TriedDestination:
    spec = job.destination
    if job.clusters and not _has_backups(spec, job.clusters):
        raise Invalid(
            "destination-invalid",
            phrase(
                "{location} does not have the backups of destination {name}", location=spec.location, name=spec.name
            ),
            hint=phrase("copy the files there first; to begin at an empty place, add another destination"),
        )
    is_shared = spec.kind == "local" and _prepare_directory(spec, creates_marker=job.creates_marker and spec.may_write)
    if spec.kind in MARKED_KINDS and job.creates_marker:
        spec = msgspec.structs.replace(spec, has_marker=False)
    with _open(spec) as destination:
        if job.reads_first or not spec.may_write:
            destination.list_directories("")
        if spec.may_write and not _keeps_files(destination, job.size_bytes):
            reason = phrase("a file that was written there cannot be read back unchanged")
            if _options_without_bucket(spec):  # the server has taken its second mention for a directory
                reason = phrase(
                    "the endpoint of the destination contains the bucket {bucket}, so no files can be listed",
                    bucket=spec.bucket,
                )
            raise destination_failed(spec.name, reason)
        return TriedDestination(is_shared, _find_marker(destination, spec, creates=job.creates_marker))


def _find_marker(destination: Destination, spec: DestinationSpec, *, creates: bool) -> bool:
    """Return whether a server has the marker."""
    if spec.kind not in MARKED_KINDS:
        return False
    if spec.has_marker or destination.has_file(MARKER_NAME):
        return True
    if creates and spec.may_write:
        destination.write(MARKER_NAME, MARKER_TEXT)
    return creates and spec.may_write


def try_deletion(job: TryDeletion, progress: ReportProgress) -> TriedDeletion:
    """See ``TryDeletion``."""
    try:
        with _one_connection(job.destination) if job.destination.kind == "s3" else contextlib.nullcontext():
            return TriedDeletion(deletion.try_deletion(job.destination))
    except (TransferError, HostError) as error:
        return TriedDeletion("unknown", error.detail if isinstance(error, HostError) else str(error))


def measure_destination(job: MeasureDestination, progress: ReportProgress) -> MeasuredDestination:
    """See ``MeasureDestination``. It lists one repository at a time, which needs little memory, and lets other work
    have its turn at a server with few connections."""
    with open_destination(job.destination, retry_s=_MEASURING_RETRY_S) as destination:
        clusters, used_bytes = list(filter(is_uuid, destination.list_directories(""))), 0
        has_marker = _find_marker(destination, job.destination, creates=not set(clusters).isdisjoint(job.clusters))
        for directory in (
            f"{cluster}/{name}" for cluster in clusters for name in destination.list_directories(cluster)
        ):
            used_bytes += sum(destination.list_files(directory).values())
            for name in destination.list_directories(directory):
                used_bytes += sum(destination.list_files(f"{directory}/{name}", recursive=True).values())
        return MeasuredDestination(used_bytes, destination.free_bytes(), has_marker)


def _has_backups(spec: DestinationSpec, clusters: tuple[str, ...]) -> bool:
    if spec.kind == "local":  # it may have no marker yet, and must not get one if it is refused
        return any(os.path.isdir(Path(spec.path, cluster)) for cluster in clusters)
    with _open(msgspec.structs.replace(spec, has_marker=False)) as destination:
        return not set(clusters).isdisjoint(destination.list_directories(""))


def _prepare_directory(spec: DestinationSpec, *, creates_marker: bool) -> bool:
    """Return whether the directory is on a network file system. The empty mount point of one never gets a marker."""
    try:
        mounts = Path("/proc/self/mounts").read_text(errors="surrogateescape")
        is_shared = is_on_network(Path(spec.path).resolve(), mounts)
        if creates_marker and (is_shared or not spec.shared):
            create_marker(Path(spec.path))
    except OSError as error:
        raise destination_failed(spec.name, f"{spec.path}: {error.strerror}") from error
    return is_shared


def _keeps_files(destination: Destination, size_bytes: int) -> bool:
    """At an append-only destination the file is a lock, since no other could be deleted."""
    data = secrets.token_bytes(size_bytes)
    directory, name = "", f"girginosvm-test-{secrets.token_hex(8)}"
    if destination.mode == "append-only":
        directory, name = f"{TEST_DIRECTORY}/locks", hashlib.sha256(data).hexdigest()
    path = f"{directory}/{name}".lstrip("/")
    destination.write(path, data)
    try:
        is_listed = destination.list_files(directory).get(name) == len(data)
        return is_listed and destination.read(path) == data and destination.read(path, 1000, 24) == data[1000:1024]
    finally:
        destination.delete(path)


@contextlib.contextmanager
def _one_connection(spec: DestinationSpec) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        if spec.connections:
            connections = Connections(Path(spec.connections_directory), spec.connections, lambda: None)
            stack.callback(connections.close)
            stack.enter_context(connections.use())
        yield


def read_host_key(job: ReadHostKey, progress: ReportProgress) -> HostKey:
    """Return the host key of an SFTP server."""
    import asyncssh  # other jobs do not need it

    spec = job.destination

    async def read() -> asyncssh.SSHKey | None:
        resolve_server(spec.host)
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            return await asyncssh.get_server_host_key(
                spec.host, port_of(spec), server_host_key_algs=_KEY_ALGORITHMS, config=None
            )

    try:
        with _one_connection(spec):
            key = asyncio.run(read())
    except TimeoutError:
        raise destination_failed(
            spec.name, phrase("no answer within {seconds} s", seconds=_CONNECT_TIMEOUT_S)
        ) from None
    except (OSError, asyncssh.Error, TransferError) as error:
        raise destination_failed(spec.name, error) from error
    if key is None:
        raise destination_failed(spec.name, phrase("the server does not have the pinned host key"))
    return HostKey(" ".join(key.export_public_key().decode().split()[:2]))
