"""Replace this node's state directories when it joins, leaves or restores a cluster, crash-safe.

``stage`` writes the new state below ``join/``, and ``join/ready`` as the last file. From then on the node has joined:
``complete_swap`` moves the old directories into an archive and the new ones into their place. It runs at each start of
the Raft process and finds out by itself which steps are done, so it also completes a swap that was interrupted. After a
crash before ``join/ready`` exists, nothing has changed.
"""

from __future__ import annotations

import os
import shutil
import threading
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase

# Swapped in this order. The Raft directory holds the identity, so it is the last one.
_DIRECTORIES: Final = ("pki", "db", "raft")
_MIN_FREE_BYTES: Final = 64 * MIB  # the first segment of a journal has 16 MiB
_lock: Final = threading.Lock()  # a join and a leave at the same time run one after the other


class SwapManifest(msgspec.Struct, frozen=True):
    """Content of ``join/ready``: the directory below ``archive/`` that gets the old state."""

    archive: str


def check_swappable(home: Path) -> None:
    """Check that the directories can be moved and that there is space, before other nodes are involved.

    Raises HostError ``parts-apart`` or ``disk-full``.
    """
    device = home.stat().st_dev
    for directory in (home / name for name in _DIRECTORIES):
        if path_checks.exists(directory) and directory.lstat().st_dev != device:  # a symbolic link is moved as a link
            raise HostError(
                "parts-apart",
                phrase("{directory} is a separate mount, and a join or leave has to rename it", directory=directory),
                hint=phrase(
                    "stop girginosvm and girginosvm-raft, and replace the mount by a plain directory in {home}: "
                    "girginosvm explain parts-apart",
                    home=home,
                ),
            )
    file_system = os.statvfs(home)
    free_bytes = file_system.f_bavail * file_system.f_frsize
    if free_bytes < _MIN_FREE_BYTES:
        raise HostError(
            "disk-full",
            phrase(
                "{home} has {free_bytes} free, and {min_free_bytes} are needed",
                home=home,
                free_bytes=format_size(free_bytes),
                min_free_bytes=format_size(_MIN_FREE_BYTES),
            ),
        )


def stage(home: Path, files: Mapping[str, bytes], *, archive: str) -> None:
    """Write the new state durably; first delete what a failed attempt has left. ``files``: by path below ``join/``.

    Raises HostError ``disk-full``, ``join-unfinished`` or ``joining-already``; then nothing has changed.
    """

    def write_files(directory: Path) -> None:
        for name, data in sorted(files.items()):
            write_file(directory / name, data)

    stage_content(home, write_files, archive)


def stage_rollback(home: Path, previous_archive: str, *, archive: str) -> None:
    """As ``stage``, with the state from an archive."""

    def copy_archive(directory: Path) -> None:
        for name in _DIRECTORIES:
            shutil.copytree(home / "archive" / previous_archive / name, directory / name, dirs_exist_ok=True)
            for parent, _, files in os.walk(directory / name):
                for file in files:
                    fsync_path(Path(parent, file))
                fsync_path(Path(parent))

    stage_content(home, copy_archive, archive)


def stage_content(home: Path, write_content: Callable[[Path], None], archive: str) -> None:
    """As ``stage``, with a function that writes and flushes the files below the directory that it gets."""
    try:
        with _lock:
            _write_staging_directory(home, write_content, archive)
    except OSError as error:
        raise disk_error("join-unfinished", phrase("cannot write {home}", home=home / "join"), error) from error


def _write_staging_directory(home: Path, write_content: Callable[[Path], None], archive: str) -> None:
    staging = home / "join"
    if path_checks.exists(staging / "ready"):
        raise HostError(
            "joining-already",
            phrase(
                "a join or leave is already prepared in {staging}; it is completed at the next start", staging=staging
            ),
        )
    shutil.rmtree(staging, ignore_errors=True)
    for name in _DIRECTORIES:
        (staging / name).mkdir(parents=True, mode=0o700)
    write_content(staging)
    for name in _DIRECTORIES:
        fsync_path(staging / name)
    fsync_path(staging)
    failpoint("join.ready:before")
    write_file(staging / "ready", msgspec.json.encode(SwapManifest(archive)))
    fsync_path(staging)
    fsync_path(home)
    failpoint("join.ready:after")


def complete_swap(home: Path, log: Logger) -> bool:
    """Complete a staged swap. Returns whether there was one."""
    staging = home / "join"
    ready = staging / "ready"
    if not path_checks.exists(ready):
        return False
    try:
        archive = home / "archive" / msgspec.json.decode(ready.read_bytes(), type=SwapManifest).archive
        archive.mkdir(parents=True, exist_ok=True, mode=0o700)
        for name in _DIRECTORIES:
            if not path_checks.exists(staging / name):
                continue  # an earlier run has moved it
            if path_checks.exists(home / name):
                failpoint(f"join.archive-{name}:before")
                os.rename(home / name, archive / name)
                fsync_path(archive)
            failpoint(f"join.place-{name}:before")
            os.rename(staging / name, home / name)
            fsync_path(home)
        # It has unencrypted secrets for a cluster that never received them.
        (archive / "raft" / "bring").unlink(missing_ok=True)
        failpoint("join.done:before")
        shutil.rmtree(staging)
        fsync_path(home)
    except (OSError, msgspec.MsgspecError) as error:
        raise HostError(
            "join-unfinished",
            phrase(
                "the join or leave prepared in {staging} cannot be completed: {reason}", staging=staging, reason=error
            ),
        ) from error
    log.info("join.finished", archive=str(archive))
    return True
