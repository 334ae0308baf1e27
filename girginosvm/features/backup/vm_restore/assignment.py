"""What the plan for many VMs gives to one of them. ``second_site/restore_plan.py`` makes that plan."""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.network.firewall.rules import FirewallPolicy
from girginosvm.features.network.ipam.port_forward_ports import delete_forward, forwards_of
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.state.saved_settings import Settings
from girginosvm.state.tx import Tx


class LaterSettings(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What a VM had last, if that is after its backup. ``forwards`` has the rows of its port forwards by table.

    ``interfaces`` has the numbers of those that were added, removed or moved to another network since.
    """

    interfaces: tuple[int, ...] = ()
    disconnected: tuple[int, ...] = ()
    trunks: tuple[tuple[int, str], ...] = ()
    firewall: FirewallPolicy | None = None
    plain_firewall: FirewallPolicy | None = None
    forwards: Settings = {}
    external_id: str = ""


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
    later: LaterSettings | None = None

    def interfaces(self, saved: tuple[SavedNic, ...]) -> tuple[SavedNic, ...]:
        """Return the interfaces that the VM gets if its backup has these."""
        if not (changed := self.later.interfaces if self.later else ()):
            return saved
        nics = [nic for nic in saved if nic.number not in changed] + [nic for nic in self.nics if nic.number in changed]
        return tuple(sorted(nics, key=lambda nic: nic.number))

    def with_later_settings(self, spec: VmSpec) -> VmSpec:
        """Return the settings of a backup with the later ones. The older firewall might leave a new interface open."""
        if (later := self.later) is None:
            return spec
        settings = None if spec.settings is None else spec.settings | later.forwards
        spec = replace(spec, nics=self.interfaces(spec.nics), settings=settings, external_id=later.external_id)
        options, links = spec.options, VmOptions(disconnected=later.disconnected, trunks=later.trunks)
        for number in later.interfaces:
            options = options.with_link(number, links.link(number))
        if any(nic.number in later.interfaces for nic in spec.nics):
            spec = replace(spec, firewall=later.firewall, plain_firewall=later.plain_firewall)
        return replace(spec, options=options)

    def granted(self, nic: SavedNic) -> SavedNic:
        """Return an interface of the backup with the addresses that it gets back. The others are empty."""
        last = next((each for each in self.nics if (each.number, each.network) == (nic.number, nic.network)), None)
        if last is None:
            return SavedNic(number=nic.number, network=nic.network, mac="")
        kept = {name: getattr(last, name) for name in ("mac", "address", "address6")}
        return replace(
            last,
            secondary=tuple(text for text in last.secondary if text not in self.withheld),
            **{name: "" for name, text in kept.items() if text in self.withheld},
        )

    def give_up_forwards(self, tx: Tx, vm: str) -> None:
        """Delete the port forwards of a restored VM that are meant for another VM."""
        for forward in forwards_of(tx, vm):
            if f"{forward.protocol}-{forward.port}" in self.withheld:
                delete_forward(tx, forward.id)
