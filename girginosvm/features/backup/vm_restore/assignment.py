"""What the plan for many VMs gives to one of them. ``second_site/restore_plan.py`` makes that plan."""

from __future__ import annotations

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.vm_backup.manifest import SavedNic
from girginosvm.features.network.ipam.port_forward_ports import delete_forward, forwards_of
from girginosvm.state.tx import Tx


class Assignment(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """``nics`` are the interfaces that the VM had last, which may be after the backup that it comes from.

    ``withheld`` has the addresses, MAC addresses, port forwards and the external ID that it does not get back.
    ``displaces`` has the IDs of the VMs that are deleted before it is restored. ``remarks`` say what changes, and why.
    """

    name: str
    nics: tuple[SavedNic, ...] = ()
    withheld: tuple[str, ...] = ()
    displaces: tuple[str, ...] = ()
    remarks: tuple[Message, ...] = ()

    def granted(self, nic: SavedNic) -> SavedNic:
        """Return an interface of the backup with the addresses that it gets back. The others are empty."""
        last = next((each for each in self.nics if (each.number, each.network) == (nic.number, nic.network)), None)
        if last is None:
            return SavedNic(number=nic.number, network=nic.network, mac="")
        kept = {name: getattr(last, name) for name in ("mac", "address", "address6")}
        return msgspec.structs.replace(
            last,
            secondary=tuple(text for text in last.secondary if text not in self.withheld),
            **{name: "" for name, text in kept.items() if text in self.withheld},
        )

    def give_up_forwards(self, tx: Tx, vm: str) -> None:
        """Delete the port forwards of a restored VM that are meant for another VM."""
        for forward in forwards_of(tx, vm):
            if f"{forward.protocol}-{forward.port}" in self.withheld:
                delete_forward(tx, forward.id)
