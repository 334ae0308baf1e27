"""Changes network parameters of the host, and restores them when they are no longer needed."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.net.iproute import get_parameter, set_parameter


class _Change(msgspec.Struct, frozen=True):
    former: int
    ours: int


class BorrowedParameters:
    """``record`` is a file with the former values, for the next process. Like the values, it is gone after a boot."""

    def __init__(self, record: Path) -> None:
        self._record = record

    def host_value(self, name: str) -> int | None:
        """Return the value that a parameter would have without us, or None if the kernel does not have it."""
        present, change = get_parameter(name), self._read().get(name)
        return change.former if change and present == change.ours else present

    def ensure(self, desired: Mapping[str, int]) -> None:
        """Set those of these parameters that exist, and restore all others that nobody has changed since."""
        recorded = self._read()
        for name in recorded.keys() - desired.keys():
            if get_parameter(name) == recorded[name].ours:
                set_parameter(name, recorded[name].former)
        changes = {
            name: _Change(former, value)
            for name, value in desired.items()
            if (former := self.host_value(name)) is not None and former != value
        }
        if changes != recorded:
            self._write(changes)
        for name, change in changes.items():
            set_parameter(name, change.ours)

    def _read(self) -> dict[str, _Change]:
        try:
            return msgspec.json.decode(self._record.read_bytes(), type=dict[str, _Change])
        except OSError, msgspec.DecodeError:
            return {}

    def _write(self, changes: dict[str, _Change]) -> None:
        new = self._record.with_suffix(".new")
        try:
            new.write_bytes(msgspec.json.encode(changes))
            new.replace(self._record)
        except OSError as error:
            raise HostError("netlink", f"cannot write {self._record}: {error.strerror}") from error
