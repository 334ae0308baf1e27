"""The jobs that try a destination."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.jobs import Job


class TriedDestination(msgspec.Struct, frozen=True):
    """``is_shared``: the destination is a directory on a network file system."""

    is_shared: bool


class TryDestination(Job[TriedDestination], frozen=True):
    """Write, list, read and delete a file. ``creates_marker``: give a directory its marker first.

    ``clusters``: refuse a place that has the directory of none of these clusters.
    """

    function = "destinations.try_destination"
    has_low_priority = False

    destination: DestinationSpec
    creates_marker: bool = False
    clusters: tuple[str, ...] = ()


class HostKey(msgspec.Struct, frozen=True):
    """The key of an SFTP server, as type and Base64."""

    key: str


class ReadHostKey(Job[HostKey], frozen=True):
    """Ask an SFTP server for the host key that rclone will see. No credentials are sent."""

    function = "destinations.read_host_key"
    has_low_priority = False

    destination: DestinationSpec
