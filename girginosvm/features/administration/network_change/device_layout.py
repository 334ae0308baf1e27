"""Decides what becomes of each device of a host when one of them is set or deleted. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.core.host.network_types import DeviceKind, NetworkDevice
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.host_network.interface import DeviceSpec, HostChange

_PORT_KINDS: Final = {"bond": ("card", "other"), "bridge": ("card", "other", "bond", "vlan")}


class ChangeOptions(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What was asked for. ``addresses`` has the replication address of each node by its ID; an empty one removes it."""

    device: str
    deletes: bool = False
    bond: tuple[str, ...] = ()
    mode: str = ""
    bridge: str = ""
    mtu: int = 0
    addresses: dict[str, str] = {}


def refusal(detail: Message, hint: Message | str = "girginosvm node interfaces") -> Conflict:
    """Return the error for a change that does not fit a host."""
    return Conflict("interface-refused", detail, hint=hint)


def plan_change(
    options: ChangeOptions, node: str, devices: Iterable[NetworkDevice], replication: str, needed: Collection[str] = ()
) -> HostChange:
    """Return the change of a host whose replication address is ``replication``; an empty one if it needs none.

    ``needed`` are the IP addresses that the node uses. They stay even if they are leases. Raises Conflict
    ``interface-refused``.
    """
    layout, name, address = _Layout(devices, needed), options.device, options.addresses.get(node)
    if options.deletes:
        layout.delete(name)
    if options.bond:
        layout.set_ports(name, "bond", options.bond)
    if options.bridge:
        layout.set_ports(name, "bridge", (options.bridge,))
    if options.mode:
        layout.set_mode(name, options.mode)
    if options.mtu:
        layout.set_mtu(name, options.mtu)
    if address is not None:
        layout.set_address(name, replication, address)
    if options.mtu and not address:
        layout.require_in_use(name)
    return replace(layout.change(), replication_address=None if address == replication else address)


def _overlap(first: str, second: str) -> bool:
    return ipaddress.ip_interface(first).network.overlaps(ipaddress.ip_interface(second).network)


class _Layout:
    """The devices of a host while a change is planned."""

    def __init__(self, devices: Iterable[NetworkDevice], needed: Collection[str]) -> None:
        self._needed = needed
        self._dropped_leases: list[str] = []
        self._present = {device.name: device for device in devices}
        controllers = {port: device.name for device in self._present.values() for port in device.ports}
        self._before = {
            name: DeviceSpec(
                name=name,
                kind=device.kind,
                mtu=device.mtu,
                controller=controllers.get(name, ""),
                addresses_from=name if device.addresses else "",
            )
            for name, device in self._present.items()
        }
        self._specs = dict(self._before)

    def change(self) -> HostChange:
        """Return the devices that differ now, together with all that they are or were joined with."""
        changed = {name for name, spec in self._specs.items() if spec != self._before.get(name)}
        left = {self._before[name].controller for name in changed if name in self._before} & self._specs.keys()
        vlans = {self._top(name) for name in self._vlans_that_would_grow()}  # first, so that they never grow
        tops = sorted(
            vlans | {self._top(name) for name in changed | left},
            key=lambda top: (top not in vlans, not self._specs[top].addresses_from, top),
        )
        devices = tuple(self._specs[name] for top in tops for name in self._with_ports(top))
        deleted = tuple(sorted(self._before.keys() - self._specs.keys()))
        return HostChange(devices=devices, deleted=deleted, dropped_leases=tuple(self._dropped_leases))

    def _vlans_that_would_grow(self) -> list[str]:
        """Return the VLANs that need an MTU in their profile. Without one they get the new MTU of their parent."""
        return [
            vlan.name
            for vlan in self._vlans()
            if vlan.mtu == self._present[vlan.parent].mtu < self._specs[vlan.parent].mtu
        ]

    def set_ports(self, name: str, kind: DeviceKind, ports: tuple[str, ...]) -> None:
        """Let a bond or bridge have exactly these ports. It takes over the part that one of them has played."""
        added = [self._get(port) for port in ports if self._get(port).controller != name]
        if name in self._specs and self._specs[name].kind != kind:
            raise refusal(phrase("{name} exists, and is not of the kind {kind}", name=name, kind=kind))
        for port in added:
            self._require_free(port, kind)
        used = [each for each in (self._specs.get(name), *added) if each and (each.addresses_from or each.controller)]
        used = self._only_one(used)
        if added and (name not in self._specs or self._present[name].managed):
            self._create(name, kind, (used or added)[0])
        for each in used:
            self._set(name, addresses_from=each.addresses_from, controller=each.controller)
        for former in self._ports(name):
            self._set(former, controller="")
        for port_name in ports:
            self._set(port_name, controller=name, addresses_from="")
        if added:
            self.set_mtu(name, self._specs[name].mtu)

    def _only_one(self, used: list[DeviceSpec]) -> list[DeviceSpec]:
        """Return the one device whose part a bond or bridge takes over, if any. The others give up their leases."""
        used = sorted(used, key=lambda spec: (self._has_only_spare_leases(spec), not self._present[spec.name].gateway))
        for other in used[1:]:
            if not self._has_only_spare_leases(other):
                first, second = sorted((used[0].name, other.name))
                raise refusal(
                    phrase("both {first} and {second} have addresses or a bridge", first=first, second=second)
                )
            self._drop_leases(other.name)
        return used[:1]

    def _has_only_spare_leases(self, spec: DeviceSpec) -> bool:
        """After an installation over the network, each card with a link asks for a lease that nothing uses."""
        if spec.controller or not spec.addresses_from:
            return False
        device = self._present[spec.addresses_from]
        return all(text in device.leases and text.partition("/")[0] not in self._needed for text in device.addresses)

    def _leases(self, name: str) -> tuple[str, ...]:
        return self._present[self._specs[name].addresses_from].leases

    def _drop_leases(self, name: str) -> None:
        self._dropped_leases += self._leases(name)
        self._set(name, addresses_from="")

    def _create(self, name: str, kind: DeviceKind, model: DeviceSpec) -> None:
        mode, mac = "active-backup" if kind == "bond" else "", self._present[model.name].mac
        self._specs[name] = DeviceSpec(name=name, kind=kind, mtu=model.mtu, mac=mac, bond_mode=mode)

    def _require_free(self, port: DeviceSpec, kind: DeviceKind) -> None:
        if port.kind not in _PORT_KINDS[kind]:
            raise refusal(phrase("{name} cannot be a port of a {kind}", name=port.name, kind=kind))
        if port.controller and (kind, self._specs[port.controller].kind) != ("bond", "bridge"):
            raise refusal(phrase("{name} is a port of {controller}", name=port.name, controller=port.controller))
        if not self._present[port.name].has_link:
            raise refusal(phrase("{name} has no link", name=port.name), phrase("check its cable and its switch port"))
        if kind == "bond":
            self._require_no_vlan(port.name)

    def set_mode(self, name: str, mode: str) -> None:
        """Give a bond a mode. One that has it keeps its options."""
        if self._get(name).kind != "bond":
            raise refusal(phrase("{name} exists, and is not of the kind {kind}", name=name, kind="bond"))
        if name not in self._present or self._present[name].bond_mode != mode:
            self._set(name, bond_mode=mode)

    def set_mtu(self, name: str, mtu: int) -> None:
        """Give the MTU to a device and all that are connected to the device. A VLAN on these keeps the one that it
        has."""
        for each in self._with_ports(self._top(self._get(name).name)):
            self._set(each, mtu=mtu)
        for vlan in self._vlans():
            if self._specs[vlan.name].mtu > self._specs[vlan.parent].mtu:
                raise refusal(
                    phrase("VLAN {vlan} would have a larger MTU than {name}", vlan=vlan.name, name=vlan.parent),
                    phrase("set the MTU of the other device first"),
                )

    def require_in_use(self, name: str) -> None:
        """Refuse to change only the MTU of an idle card: a new profile would displace one that is merely inactive."""
        spec, has_vlan = self._specs[name], any(each.parent == name for each in self._present.values())
        if spec != self._before.get(name) and not (
            spec.addresses_from or spec.controller or self._ports(name) or has_vlan
        ):
            raise refusal(
                phrase("{name} is not in use; set its MTU together with a bond, a bridge or an address", name=name)
            )

    def set_address(self, name: str, old: str, new: str) -> None:
        """Take the ``old`` replication address from its device, and give the ``new`` one to this device."""
        if (controller := self._get(name).controller) and new:
            raise refusal(phrase("{name} is a port of {controller}", name=name, controller=controller))
        is_spare = self._has_only_spare_leases(self._specs[name])
        if new and is_spare and any(_overlap(text, new) for text in self._leases(name)):
            self._drop_leases(name)
        holders = {
            text: spec.name
            for spec in self._specs.values()
            if spec.addresses_from
            for text in self._present[spec.addresses_from].addresses
        }
        if old in holders and (old, holders[old]) != (new, name):
            self._set(holders.pop(old), removed_address=old)
        if not new or holders.get(new) == name:
            return
        for text, holder in holders.items():
            if _overlap(text, new):
                raise refusal(phrase("{address} overlaps {other} on {name}", address=new, other=text, name=holder))
        self._set(name, added_address=new)

    def delete(self, name: str) -> None:
        """Delete a bond or bridge. A port with a link takes its part, if possible the one with its MAC address."""
        if name not in self._specs:
            return
        spec, device = self._specs[name], self._present[name]
        if spec.kind not in _PORT_KINDS:
            raise refusal(phrase("{name} is neither a bond nor a bridge", name=name))
        self._require_no_vlan(name)
        ports = sorted(
            (self._present[port] for port in device.ports), key=lambda port: (not port.has_link, port.mac != device.mac)
        )
        if spec.addresses_from and not ports:
            raise refusal(phrase("{name} has no port to which its IP addresses could move", name=name))
        del self._specs[name]
        for port in ports:
            self._set(port.name, controller="")
        for heir in ports[:1]:
            self._set(heir.name, controller=spec.controller, addresses_from=spec.addresses_from)

    def _require_no_vlan(self, name: str) -> None:
        for vlan in self._vlans():
            if vlan.parent == name:
                raise refusal(
                    phrase("the host's VLAN {vlan} is on {name}, and would be lost", vlan=vlan.name, name=name),
                    phrase("change it on the host's console"),
                )

    def _vlans(self) -> list[NetworkDevice]:
        """Return the VLANs of the host. Those of girginosvm follow the uplink by themselves."""
        return [each for each in self._present.values() if each.parent in self._specs and not each.managed]

    def _get(self, name: str) -> DeviceSpec:
        if name not in self._specs:
            names = ", ".join(each.name for each in self._present.values() if not each.managed)
            raise refusal(phrase("there is no device {name}; the host has {names}", name=name, names=names))
        return self._specs[name]

    def _set(self, name: str, **fields: str | int) -> None:
        self._specs[name] = replace(self._specs[name], **fields)

    def _top(self, name: str) -> str:
        return self._top(controller) if (controller := self._specs[name].controller) else name

    def _ports(self, name: str) -> list[str]:
        """Return the ports of a device, first the one that gives up its addresses."""
        ports = [each.name for each in self._specs.values() if each.controller == name]
        return sorted(ports, key=lambda port: (port != self._specs[name].addresses_from, port))

    def _with_ports(self, name: str) -> Iterator[str]:
        yield name
        for port in self._ports(name):
            yield from self._with_ports(port)
