"""Two kinds of storage that all nodes reach, and that only tests have. The product has no line about them.

``FILES`` is a directory that the hosts of a lab have mounted, as they would an NFS export. ``BLOCKS`` has raw disks and
no files, like Ceph, and exists on the fake hosts of the walk.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, MutableMapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from girginosvm.core.storage.kinds import DIRECTORY, KINDS, StorageKind, kind_of
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from girginosvm.hypervisor.storage.pool_drivers import DRIVERS

FILES = replace(DIRECTORY, name="shared-files", paths="/mnt/shared*", reach="cluster")
BLOCKS = StorageKind(
    name="shared-blocks",
    paths="/blocks/*",
    reach="cluster",
    format="raw",
    snapshots="none",
    is_thin=True,
    holds_files=False,
    has_linked_clones=False,
)


def add_files() -> None:
    """Give this process the kind ``FILES``."""
    KINDS.insert(0, FILES)
    DRIVERS[FILES.name] = lambda root: DirectoryVolumes()


def startup_hook(directory: Path) -> Path:
    """Return a directory for ``PYTHONPATH`` with which each process of a node has the kind ``FILES``."""
    directory.mkdir()
    (directory / "sitecustomize.py").write_text(f"from {__name__} import add_files\n\nadd_files()\n")
    return directory


class _Section(MutableMapping[str, Any]):
    """A section of a fake host, by path. What it says about disks of the kind ``BLOCKS`` is the same on all hosts."""

    def __init__(self, own: dict[str, Any], shared: dict[str, Any]) -> None:
        self._own, self._shared = own, shared

    def _holder(self, path: str) -> dict[str, Any]:
        return self._shared if kind_of(path) is BLOCKS else self._own

    def __getitem__(self, path: str) -> Any:
        return self._holder(path)[path]

    def __setitem__(self, path: str, value: Any) -> None:
        self._holder(path)[path] = value

    def __delitem__(self, path: str) -> None:
        del self._holder(path)[path]

    def __iter__(self) -> Iterator[str]:
        return iter(self._own | self._shared)

    def __len__(self) -> int:
        return len(self._own) + len(self._shared)


@contextmanager
def blocks_on(hosts: Iterable[Any]) -> Iterator[dict[str, int]]:
    """Connect hosts of the walk to one storage of the kind ``BLOCKS``. Yields the sizes of its volumes, by path."""
    shared: dict[str, dict[str, Any]] = {"volumes": {}, "contents": {}}
    for host in hosts:
        for name, entries in shared.items():
            host.state.replace_section(name, _Section(host.state.section(name), entries))
    KINDS.insert(0, BLOCKS)
    try:
        yield shared["volumes"]
    finally:
        KINDS.remove(BLOCKS)
