"""The encrypted disks, the keys and the TPM of the fake host."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.storage.pool_disks import HostDisk, group_of
from girginosvm.core.storage.pool_keys import KeyPlace, key_id
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.fake.pools import FakePlaces
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.pool_disks.unlocking import KEY_MISSING, EncryptedDisk


def _failure(program: str, code: int, output: str) -> HostError:
    return HostError("program-failed", f"{program} failed with exit code {code}: {output}")


class FakeLuks:
    """The interface ``Luks``. The section ``luks`` has the header of each encrypted disk, by the ID of the disk."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state
        self._places = FakePlaces(state)

    def host_id(self) -> str:
        """See ``Luks``."""
        return str(self._state.section("installation").get("id", "first"))

    def headers(self, pool: str) -> dict[str, dict[str, Any]]:
        """Return the headers of the disks of a pool."""
        return {disk: header for disk, header in self._state.section("luks").items() if header["pool"] == pool}

    async def list_disks(self, pool: str) -> list[EncryptedDisk]:
        """See ``Luks``."""
        headers = self.headers(pool).items()
        return [EncryptedDisk(header["name"], disk, header["host"]) for disk, header in headers if header["is_there"]]

    def is_open(self, disk: EncryptedDisk) -> bool:
        """See ``Luks``."""
        return bool(self._state.section("luks").get(disk.uuid, {}).get("is_open"))

    async def fits(self, disk: EncryptedDisk, key: str) -> bool:
        """See ``Luks``."""
        return key_id(key) in self._state.section("luks")[disk.uuid]["slots"]

    async def open(self, disk: EncryptedDisk, key: str) -> None:
        """See ``Luks``."""
        await self._require_key(disk, key)
        self.change(disk.uuid, is_open=True)

    async def set_key(self, disk: EncryptedDisk, slot: int, key: str, other_key: str) -> None:
        """See ``Luks``."""
        for value in ("", key_id(key)):
            await self._require_key(disk, other_key)
            with self._state.edit("luks") as headers:
                headers[disk.uuid]["slots"][slot] = value

    async def _require_key(self, disk: EncryptedDisk, key: str) -> None:
        await self._state.apply_faults("pool_disks.cryptsetup")
        if not await self.fits(disk, key):
            raise _failure("cryptsetup", 2, "No key available")

    async def take_over(self, disk: EncryptedDisk) -> None:
        """See ``Luks``."""
        self.change(disk.uuid, host=self.host_id())

    async def activate(self, pool: str, disks: Sequence[EncryptedDisk]) -> None:
        """See ``Luks``."""
        if not all(header["is_open"] for header in self.headers(pool).values()):
            raise _failure("vgchange", 5, "Refusing activation of partial LV")
        if (place := f"/dev/{group_of(pool)}") in self._state.section("unmounted"):
            self._places.mount(place)

    def record_lock(self, pool: str, error: Message | None) -> None:
        """See ``Luks``."""
        if self._state.section("locked_groups").get(group_of(pool)) != (stored := msgspec.to_builtins(error)):
            with self._state.edit("locked_groups") as groups:
                groups[group_of(pool)] = stored

    def format(self, disk: HostDisk, pool: str, host_key: str, cluster_key: str) -> None:
        """Give a disk a header, and unlock it."""
        header = {"pool": pool, "name": disk.name, "host": self.host_id(), "is_open": True, "is_there": True}
        with self._state.edit("luks") as headers:
            headers[disk.id] = header | {"slots": [key_id(host_key), key_id(cluster_key)]}

    def erase(self, disk: str) -> None:
        """Erase the header of the disk with this ID, if it has one."""
        with self._state.edit("luks") as headers:
            headers.pop(disk, None)

    def change(self, disk: str, **fields: object) -> None:
        """Replace fields of a header. Tests disconnect a locked disk with ``is_there``."""
        with self._state.edit("luks") as headers:
            headers[disk].update(fields)

    def lose_power(self) -> None:
        """Lock all disks."""
        for disk, header in list(self._state.section("luks").items()):
            self.change(disk, is_open=False)
            self._places.unmount(f"/dev/{group_of(header['pool'])}")
            self.record_lock(header["pool"], None)

    def install_again(self) -> None:
        """For tests: replace the system disk, with the host's ID, its keys and its record of its pools."""
        self.lose_power()
        with self._state.edit("installation") as installation:
            installation["id"] = f"after {installation.get('id', 'first')}"
        for name in ("pool_keys", "pool_records"):
            with self._state.edit(name) as section:
                section.clear()


class FakeHostKeys:
    """The interface ``HostKeys``. The section ``pool_keys`` has each key, with the TPM that has sealed it.

    A new fake host has no TPM.
    """

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def pools(self) -> list[str]:
        """See ``HostKeys``."""
        return sorted(self._state.section("pool_keys"))

    def has_tpm(self) -> bool:
        """See ``HostKeys``."""
        return bool(self._tpm())

    def place(self, pool: str) -> KeyPlace:
        """See ``HostKeys``."""
        stored = self._state.section("pool_keys").get(pool)
        return "missing" if stored is None else "tpm" if stored["tpm"] else "file"

    async def read(self, pool: str) -> str:
        """See ``HostKeys``."""
        if (stored := self._state.section("pool_keys").get(pool)) is None:
            raise HostError("pool-locked", KEY_MISSING)
        if stored["tpm"] not in ("", self._tpm()):
            detail = phrase("the TPM does not release this host's key, as after a change or a reset")
            raise HostError("pool-locked", detail)
        return str(stored["key"])

    async def store(self, pool: str, key: str) -> None:
        """See ``HostKeys``."""
        failpoint("pool-key.rename:before")
        with self._state.edit("pool_keys") as keys:
            keys[pool] = {"key": key, "tpm": self._tpm()}
        failpoint("pool-key.rename:after")

    def delete(self, pool: str) -> None:
        """See ``HostKeys``."""
        with self._state.edit("pool_keys") as keys:
            keys.pop(pool, None)

    def set_tpm(self, name: str) -> None:
        """For tests: give the host the TPM with this name, or with an empty one none."""
        with self._state.edit("host_tpm") as tpm:
            tpm["name"] = name

    def _tpm(self) -> str:
        return str(self._state.section("host_tpm").get("name", ""))
