"""Chooses the firewall and the protection of an imported VM, for the import and for its preview."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from girginosvm.features.transfer.vm_import.interfaces import NewInterface
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class Safety(NamedTuple):
    """The firewall preset and the protection that a request asks for. ``auto`` and None stand for the defaults."""

    firewall: str = "auto"
    protect: bool | None = None

    def preset(self, db: Reader | Tx, project: str, nics: Sequence[NewInterface]) -> str:
        """Return the preset. The first network that is not open decides, or else the first network."""
        if self.firewall != "auto":
            return self.firewall
        networks = sorted((nic.network for nic in nics), key=lambda network: network.firewall == "open")
        return Defaults(db, project).firewall(networks[0].id).value if networks else "open"

    def is_protected(self, db: Reader | Tx, project: str) -> bool:
        """Return whether the VM is to be protected."""
        return Defaults(db, project).protection().value == "on" if self.protect is None else self.protect
