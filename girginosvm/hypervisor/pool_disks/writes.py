"""Stamps and erases disks. Each is checked once more through the exclusive descriptor that then writes to it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterator, Mapping, Sequence
from types import MappingProxyType

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import unusable
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.pool_disks import contents, inventory
from girginosvm.hypervisor.pool_disks.contents import Stamp
from girginosvm.hypervisor.pool_disks.examination import Examined, describe_error


def stamp_all(
    disks: Sequence[Examined], stamps: Sequence[Stamp], headers: Mapping[str, bytes] = MappingProxyType({})
) -> None:
    """Give each disk its stamp, and an encrypted one the LUKS header with its UUID.

    Raises HostError ``disk-not-empty``, before any write if one has changed.
    """
    with _open_unchanged(disks) as descriptors:
        for found, descriptor, stamp in zip(disks, descriptors, stamps, strict=True):
            with _naming(found.disk.name):
                if stamp.is_encrypted:
                    contents.write_header(descriptor, stamp, headers[stamp.uuid])
                else:
                    contents.write_stamp(descriptor, stamp)


def zero_ends(path: str) -> None:
    """Prepare the device of a newly encrypted disk for LVM."""
    with _naming(path), os.fdopen(contents.open_exclusively(path, os.O_RDWR), "r+b", buffering=0) as file:
        contents.zero_ends(file.fileno())


def take_over(name: str, uuid: str) -> None:
    """Write the ID of this host into the stamp of an encrypted disk. The disk may have been unlocked by hand."""
    with _naming(name), open(f"/dev/{name}", "r+b", buffering=0) as file:
        stamp = contents.read_stamp(file.fileno())
        if stamp is None or stamp.uuid != uuid or not stamp.has_keys:
            raise HostError("disk-not-empty", unusable(name, phrase("it has changed since it was examined")))
        contents.write_stamp(file.fileno(), replace(stamp, host=inventory.host_id()))


def erase_all(disks: Sequence[Examined]) -> None:
    """Let disks with our stamp count as empty again. Raises as ``stamp_all`` does."""
    with _open_unchanged(disks) as descriptors:
        for found, descriptor in zip(disks, descriptors, strict=True):
            assert found.stamp is not None
            with _naming(found.disk.name):
                contents.erase(descriptor, found.stamp)


@contextlib.contextmanager
def _open_unchanged(disks: Sequence[Examined]) -> Iterator[list[int]]:
    with contextlib.ExitStack() as stack:
        descriptors = []
        for found in disks:
            with _naming(found.disk.name):
                descriptors.append(contents.open_exclusively(found.path, os.O_RDWR))
                stack.callback(os.close, descriptors[-1])
                if not _is_unchanged(found, descriptors[-1]):
                    reason = phrase("it has changed since it was examined")
                    raise HostError("disk-not-empty", unusable(found.disk.name, reason))
        yield descriptors


def _is_unchanged(found: Examined, descriptor: int) -> bool:
    if found.stamp:
        return contents.read_stamp(descriptor) == found.stamp
    return found.disk in inventory.list_devices() and not contents.has_data(descriptor)


@contextlib.contextmanager
def _naming(name: str) -> Iterator[None]:
    """Turn an error of the system into a HostError that names the disk."""
    try:
        yield
    except OSError as error:
        raise HostError("disk-not-empty", unusable(name, describe_error(error))) from error
