"""Lists and reads the files of a guest. Each path is resolved in the appliance, below the guest's root directory."""

from __future__ import annotations

import bisect
import contextlib
import errno
import posixpath
import stat
from collections.abc import Callable
from typing import Final

from girginosvm.backup.guest_files.libguestfs import Guestfs, GuestfsError, Status
from girginosvm.core.backup import guest_files
from girginosvm.core.backup.guest_files import Answer, FileKind, Question, escape_name, unescape_name
from girginosvm.core.errors import Conflict, NotFound, Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

_NOT_MOUNTABLE: Final = (b"swap", b"unknown", b"crypto_LUKS", b"BitLocker")
_KINDS: Final[dict[int, FileKind]] = {stat.S_IFREG: "file", stat.S_IFDIR: "directory", stat.S_IFLNK: "link"}
_MAX_NAMES_MIB: Final = 64
_MAX_REASON_BYTES: Final = 500

Mounts = dict[bytes, bytes]  # the file system at each mount point


class Browser:
    """Answers questions about the disks of a launched appliance."""

    def __init__(self, guestfs: Guestfs) -> None:
        self._guestfs = guestfs
        self._types = guestfs.mapping("list_filesystems")
        self._default_mounts = self._find_system() or self._find_only_filesystem()
        self._filesystems = tuple(map(self._describe, self._types))
        self._mounts: Mounts = {}
        self._listed: tuple[bytes, list[bytes]] | None = None  # the last directory, for its next page

    def answer(self, question: Question, send: Callable[[Answer], None]) -> None:
        """Send the messages of the answer, or raise a Problem. Raises GuestfsError if the appliance has ended."""
        if not (question.path or question.filesystem or question.wants_content):
            send(guest_files.Listing(filesystems=self._filesystems))
            return
        path = b"/" + unescape_name(question.path).lstrip(b"/")
        try:
            self._mount(self._choose_mounts(question.filesystem))
            real_path, status = self._resolve(path)
            if question.wants_content:
                self._send_content(real_path, status, send)
            else:
                send(self._list(real_path, status, question))
        except GuestfsError as error:
            self._guestfs.call("ping_daemon")
            raise _unreadable(path, reason_of(error)) from None

    def _find_system(self) -> Mounts:
        """Return the mounts of the operating system, if exactly one is recognized."""
        with contextlib.suppress(GuestfsError):  # its file systems can still be read one by one
            if len(roots := self._guestfs.texts("inspect_os")) == 1:
                return self._guestfs.mapping("inspect_get_mountpoints", roots[0]) | {b"/": roots[0]}
        return {}

    def _find_only_filesystem(self) -> Mounts:
        names = [name for name, kind in self._types.items() if kind not in _NOT_MOUNTABLE]
        return {b"/": names[0]} if len(names) == 1 else {}

    def _describe(self, name: bytes) -> guest_files.GuestFilesystem:
        label, size_bytes = b"", None
        with contextlib.suppress(GuestfsError):
            label = self._guestfs.text("vfs_label", name)
        with contextlib.suppress(GuestfsError):  # a subvolume has no size
            size_bytes = self._guestfs.size("blockdev_getsize64", name)
        points = (point for point, mounted in sorted(self._default_mounts.items()) if self._canonical(mounted) == name)
        return guest_files.GuestFilesystem(
            name=escape_name(name),
            type=escape_name(self._types[name]),
            label=escape_name(label),
            size_bytes=size_bytes,
            mount_point=escape_name(next(points, b"")),
        )

    def _canonical(self, name: bytes) -> bytes:
        with contextlib.suppress(GuestfsError):
            return name if name in self._types else self._guestfs.text("canonical_device_name", name)
        return name

    def _choose_mounts(self, filesystem: str) -> Mounts:
        wanted = unescape_name(filesystem)
        if name := next((name for name in (wanted, b"/dev/" + wanted) if name in self._types), None):
            return {b"/": name}
        if not filesystem and self._default_mounts:
            return self._default_mounts
        names = ", ".join(filesystem.name for filesystem in self._filesystems)[:_MAX_REASON_BYTES] or "-"
        raise NotFound(
            "guest-file-missing",
            phrase("choose one of the backup's file systems with --filesystem: {names}", names=names),
        )

    def _mount(self, mounts: Mounts) -> None:
        if mounts == self._mounts:
            return
        self._mounts, self._listed = {}, None
        self._guestfs.call("umount_all")
        self._guestfs.call("mount_ro", mounts[b"/"], b"/")
        for point in sorted(mounts.keys() - {b"/"}):
            if self._canonical(mounts[point]) in self._types:  # fstab may name what is not in the backup
                with contextlib.suppress(GuestfsError):  # --filesystem shows the reason
                    self._guestfs.call("mount_ro", mounts[point], point)
        self._mounts = mounts

    def _resolve(self, path: bytes) -> tuple[bytes, Status]:
        missing = NotFound("guest-file-missing", phrase("the backup has no file {path}", path=escape_name(path)))
        if b"\0" in path:  # C would end the path there
            raise missing
        try:
            real_path = self._guestfs.text("realpath", path)
        except GuestfsError as error:
            if error.number in (errno.ENOENT, errno.ENOTDIR):
                raise missing from None
            raise
        directory, name = posixpath.split(real_path)
        return real_path, self._guestfs.statuses(directory, [name])[0] if name else Status(stat.S_IFDIR, 0, 0, 0, 0)

    def _send_content(self, path: bytes, status: Status, send: Callable[[Answer], None]) -> None:
        is_file = stat.S_ISREG(status.mode)
        if not is_file and not stat.S_ISDIR(status.mode):
            raise _unreadable(path, phrase("it is neither a file nor a directory"))
        if not is_file and b"\n" in path:  # libguestfs passes it to a shell, which drops the line break
            raise _unreadable(path, phrase("its path has a line break; download a directory above it, or single files"))
        send(guest_files.Content(escape_name(path), status.size_bytes if is_file else None))
        read = self._guestfs.read_file if is_file else self._guestfs.read_tar
        read(path, lambda data: send(guest_files.Data(data)))
        send(guest_files.End())

    def _list(self, path: bytes, status: Status, question: Question) -> guest_files.Listing:
        directory, name = posixpath.split(path)
        directory, names = (path, self._names_in(path)) if stat.S_ISDIR(status.mode) else (directory, [name])
        start = bisect.bisect_right(names, unescape_name(question.after))
        page = names[start : start + question.limit]
        statuses = dict(zip(page, self._guestfs.statuses(directory, page), strict=True)) if page else {}
        links = [name for name in page if stat.S_ISLNK(statuses[name].mode)]
        targets = dict(zip(links, self._guestfs.texts("readlinklist", directory, links), strict=True)) if links else {}
        entries = tuple(_entry(name, statuses[name], targets.get(name, b"")) for name in page)
        return guest_files.Listing(
            path=escape_name(directory), entries=entries, has_more=start + len(page) < len(names)
        )

    def _names_in(self, directory: bytes) -> list[bytes]:
        if self._listed is None or self._listed[0] != directory:
            names = bytearray()

            def collect(data: bytes) -> None:
                names.extend(data)
                if len(names) > _MAX_NAMES_MIB << 20:
                    raise _unreadable(directory, phrase("it has too many entries for a list; download it instead"))

            self._guestfs.read_names(directory, collect)
            self._listed = directory, sorted(filter(None, bytes(names).split(b"\0")))
        return self._listed[1]


def reason_of(error: GuestfsError) -> str:
    """Return the text of an error as one printable line."""
    return escape_name(b" ".join(error.text.split())[:_MAX_REASON_BYTES])


def _entry(name: bytes, status: Status, target: bytes) -> guest_files.Entry:
    return guest_files.Entry(
        name=escape_name(name),
        kind=_KINDS.get(stat.S_IFMT(status.mode), "other"),
        size_bytes=status.size_bytes,
        mode=stat.S_IMODE(status.mode),
        uid=status.uid,
        gid=status.gid,
        modified_s=status.modified_s,
        target=escape_name(target),
    )


def _unreadable(path: bytes, reason: Message | str) -> Problem:
    detail = phrase("cannot read {path} in the backup: {reason}", path=escape_name(path), reason=reason)
    return Conflict("guest-file-unreadable", detail)
