"""The deb with the compiled program of this checkout, and its bundle. They are kept until a file in them changes."""

from __future__ import annotations

import fcntl
import hashlib
import shutil
from pathlib import Path
from typing import Final

from tests.support.lab import installable, machine
from tests.support.node_processes import REPO

_KEPT: Final = REPO / ".cache/new-debian"
_SOURCES: Final = ("girginosvm", "assets", "docs", "packaging", "integrations", "requirements", "build/nuitka.spec")


def compiled_package() -> Path:
    """The deb. After a change of Python code, compiling takes a minute or two."""
    (package,) = _built().glob("girginosvm_*.deb")
    return package


def compiled_bundle(dependencies: Path | None = None) -> Path:
    """The installer with that deb, and with the packages in the directory ``dependencies``."""
    folder = _built()
    output = folder / ("with-dependencies" if dependencies else "alone")
    return installable.build_bundle(output, compiled_package(), folder / "key", dependencies)


def _built() -> Path:
    paths = (path for name in _SOURCES for path in (REPO / name, *(REPO / name).rglob("*")))
    digest = hashlib.sha256()
    for file in sorted(path for path in paths if path.is_file() and path.suffix != ".pyc"):
        digest.update(bytes(file) + file.read_bytes())
    folder = _KEPT / digest.hexdigest()[:16]
    _KEPT.parent.mkdir(exist_ok=True)
    with _KEPT.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            shutil.rmtree(_KEPT, ignore_errors=True)
            work = _KEPT / "work"
            installable.run(*machine.on_machine(REPO / "build/compile.sh"), OUT=str(work))
            installable.package_tree(work / "girginosvm.dist", work, 1, kind="deb")
            shutil.rmtree(work / "girginosvm.dist")
            work.rename(folder)
        if not (folder / "key").exists():
            installable.create_key(folder / "key")
    return folder
