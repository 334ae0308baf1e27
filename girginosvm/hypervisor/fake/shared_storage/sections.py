"""Views of those sections of a fake host that also have entries about the disks of shared pools."""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping
from typing import Any, Final, cast

from girginosvm.core.storage.lun import LUN_PREFIX
from girginosvm.core.storage.shared import NFS_DIRECTORY, RBD_PREFIX

SHARED_SECTIONS: Final = frozenset(
    {"volumes", "contents", "allocated", "bases", "overlays", "snapshots", "backup_snapshots"}
)


def is_on_ceph(path: str) -> bool:
    """Return whether a pool or a disk is on Ceph."""
    return path.startswith(RBD_PREFIX)


def is_on_lun(path: str) -> bool:
    """Return whether a pool or a disk is on a LUN."""
    return path.startswith(LUN_PREFIX)


def shared_pool_of(path: str) -> str:
    """Return the shared pool that has this path or contains it, or an empty text."""
    for prefix in (RBD_PREFIX, f"{NFS_DIRECTORY}/", LUN_PREFIX):
        if path.startswith(prefix):
            return prefix + path.removeprefix(prefix).partition("/")[0]
    return ""


def joined_section(name: str, own: dict[str, Any], shared: dict[str, Any]) -> dict[str, Any]:
    """Return a section of the host together with that of the storage. A change goes to the one that has the disk."""
    return cast("dict[str, Any]", (_Snapshots if name == "snapshots" else _ByPath)(own, shared))


class _ByPath(MutableMapping[str, Any]):
    def __init__(self, own: dict[str, Any], shared: dict[str, Any]) -> None:
        self._own, self._shared = own, shared

    def _holder(self, path: str) -> dict[str, Any]:
        return self._shared if shared_pool_of(path) else self._own

    def __getitem__(self, path: str) -> Any:
        return self._holder(path)[path]

    def __setitem__(self, path: str, value: Any) -> None:
        self._holder(path)[path] = value

    def __delitem__(self, path: str) -> None:
        del self._holder(path)[path]

    def __iter__(self) -> Iterator[str]:
        return iter([*self._own, *self._shared])

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def __repr__(self) -> str:
        return repr(dict(self))


class _Snapshots(_ByPath):
    """A snapshot has the content of each of its disks by path, and these may be in local and in shared pools."""

    def setdefault(self, snapshot: str, default: Any = None) -> Any:
        return _ByPath(self._own.setdefault(snapshot, {}), self._shared.setdefault(snapshot, {}))

    def __getitem__(self, snapshot: str) -> Any:
        if not (self._own.get(snapshot) or self._shared.get(snapshot)):
            raise KeyError(snapshot)
        return self.setdefault(snapshot)

    def __setitem__(self, snapshot: str, contents: Any) -> None:
        del self[snapshot]
        self.setdefault(snapshot).update(contents)

    def __delitem__(self, snapshot: str) -> None:
        self._own.pop(snapshot, None)
        self._shared.pop(snapshot, None)

    def __iter__(self) -> Iterator[str]:
        return iter({snapshot: None for part in (self._own, self._shared) for snapshot in part if part[snapshot]})
