"""The jobs that try and measure a destination."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import Deletion, DestinationSpec
from girginosvm.core.backup.jobs import Job


class TriedDestination(msgspec.Struct, frozen=True):
    """``is_shared``: it is a directory on a network file system. ``has_marker``: it is a server with the marker."""

    is_shared: bool
    has_marker: bool = False


class TryDestination(Job[TriedDestination], frozen=True):
    """Write, list, read and delete a file; at a read-only destination, only list.

    ``creates_marker``: give the place its marker first. ``clusters``: refuse a place that has the directory of none
    of these clusters. ``reads_first``: list before writing, which tells a refused change from refused credentials.
    """

    function = "destinations.try_destination"
    has_low_priority = False

    destination: DestinationSpec
    creates_marker: bool = False
    clusters: tuple[str, ...] = ()
    reads_first: bool = False
    size_bytes: int = 1024 * 1024


class TriedDeletion(msgspec.Struct, frozen=True):
    """``problem`` says why the result is ``unknown``."""

    result: Deletion
    problem: str = ""


class TryDeletion(Job[TriedDeletion], frozen=True):
    """Find out whether the server lets the credentials destroy a file. Only a test file is used for that."""

    function = "destinations.try_deletion"
    has_low_priority = False

    destination: DestinationSpec


class MeasuredDestination(msgspec.Struct, frozen=True):
    """``free_bytes`` is None if the server does not say it. ``has_marker``: it is a server with the marker."""

    used_bytes: int
    free_bytes: int | None
    has_marker: bool = False


class MeasureDestination(Job[MeasuredDestination], frozen=True):
    """Add up the files of all clusters at a destination.

    A server without the marker gets it if it has the directory of one of ``clusters``: its disk is mounted then.
    """

    function = "destinations.measure_destination"

    destination: DestinationSpec
    clusters: tuple[str, ...] = ()


class HostKey(msgspec.Struct, frozen=True):
    """The key of an SFTP server, as type and Base64."""

    key: str


class ReadHostKey(Job[HostKey], frozen=True):
    """Ask an SFTP server for the host key that rclone will see. No credentials are sent."""

    function = "destinations.read_host_key"
    has_low_priority = False

    destination: DestinationSpec
