"""The keys with which a real host unlocks its pools: files on the system disk, sealed by the TPM if there is one."""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import DATA_DIRECTORY
from girginosvm.core.storage.pool_keys import KeyPlace
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.pool_disks.unlocking import KEY_MISSING
from girginosvm.hypervisor.process import run, run_checked

_TPM: Final = Path("/dev/tpmrm0")  # only a TPM 2.0 has this device
_SUFFIXES: Final[dict[KeyPlace, str]] = {"file": ".key", "tpm": ".tpm"}  # after a crash with both, the first one counts
_TPM_TIMEOUT_S: Final = 90  # a chip takes long for its first key
_NAME: Final = "--name=girginosvm-pool"


class KeyFiles:
    """The interface ``HostKeys``. The seal depends on no PCR, so no update of kernel or firmware breaks it."""

    def __init__(self, root: Path) -> None:
        self._directory = root / DATA_DIRECTORY.lstrip("/") / "pool-keys"

    def pools(self) -> list[str]:
        """See ``HostKeys``."""
        return sorted(
            {file.stem for file in path_checks.glob(self._directory, "*") if file.suffix in _SUFFIXES.values()}
        )

    def has_tpm(self) -> bool:
        """See ``HostKeys``."""
        return _TPM.exists()

    def place(self, pool: str) -> KeyPlace:
        """See ``HostKeys``."""
        return next((place for place in _SUFFIXES if path_checks.exists(self._file(pool, place))), "missing")

    async def read(self, pool: str) -> str:
        """See ``HostKeys``."""
        if (place := self.place(pool)) == "missing":
            raise HostError("pool-locked", KEY_MISSING)
        file = self._file(pool, place)
        try:
            content = file.read_bytes()
        except OSError as error:
            raise HostError("pool-locked", f"{file}: {error.strerror}") from error
        key = await _unseal(content) if place == "tpm" else content.decode("ascii", "replace").strip()
        if len(key) != 64 or not key.isascii():  # a damaged one must not become the key of a disk
            raise HostError("pool-locked", phrase("the key file {path} is damaged", path=file))
        return key

    async def store(self, pool: str, key: str) -> None:
        """See ``HostKeys``."""
        sealed = b""
        if self.has_tpm():
            with contextlib.suppress(HostError):  # the state of the pool then says that the key is not sealed
                sealed = await _seal(key)
        await asyncio.to_thread(self._write, pool, "tpm" if sealed else "file", sealed or key.encode())

    def delete(self, pool: str) -> None:
        """See ``HostKeys``."""
        for place in _SUFFIXES:
            file = self._file(pool, place)
            _shred(file.with_name(f"{file.name}.new"))  # left by a crash or a full disk
            _shred(file)

    def _write(self, pool: str, place: KeyPlace, content: bytes) -> None:
        file = self._file(pool, place)
        try:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            fsync_path(self._directory.parent)
            replace_file(file, content, failpoint_name="pool-key.rename")
        except OSError as error:
            raise disk_error("pool-unwritable", str(file), error) from error
        _shred(self._file(pool, "file" if place == "tpm" else "tpm"))

    def _file(self, pool: str, place: KeyPlace) -> Path:
        return self._directory / f"{pool}{_SUFFIXES[place]}"


async def _seal(key: str) -> bytes:
    """Return a key that only this TPM can read. Raises HostError unless the TPM gives it back."""
    command = ("systemd-creds", "encrypt", "--with-key=tpm2", "--tpm2-pcrs=", _NAME, "-", "-")
    sealed = (await run_checked(*command, stdin=key.encode(), timeout_s=_TPM_TIMEOUT_S)).encode()
    if await _unseal(sealed) != key:
        raise HostError("program-failed", phrase("the TPM returns another key"))
    return sealed


async def _unseal(sealed: bytes) -> str:
    result = await run("systemd-creds", "decrypt", _NAME, "-", "-", stdin=sealed, timeout_s=_TPM_TIMEOUT_S)
    if result.code:
        raise HostError("pool-locked", phrase("the TPM does not release this host's key, as after a change or a reset"))
    return result.out.strip()


def _shred(file: Path) -> None:
    """Overwrite and delete a file, if it exists. It is renamed first, so that no crash leaves zeros as a key."""
    doomed = file.with_name(f"{file.name}.old")
    try:
        with contextlib.suppress(FileNotFoundError):
            file.rename(doomed)
            fsync_path(file.parent)
        with contextlib.suppress(FileNotFoundError), doomed.open("r+b", buffering=0) as opened:
            opened.write(bytes(os.fstat(opened.fileno()).st_size))
            os.fsync(opened.fileno())
            doomed.unlink()
    except OSError as error:
        raise disk_error("pool-unwritable", str(file), error) from error
